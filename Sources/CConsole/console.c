#include "CConsole.h"

// `#embed` is part of C23. Clang has it for older standards too, and warns.
#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char index_html[] = {
#embed "index.html"
};
static const unsigned char console_css[] = {
#embed "console.css"
};
static const unsigned char console_js[] = {
#embed "console.js"
};
static const unsigned char view_js[] = {
#embed "view.js"
};
static const unsigned char bridge_js[] = {
#embed "bridge.js"
};
static const unsigned char chart_js[] = {
#embed "chart.js"
};
static const unsigned char jobs_js[] = {
#embed "jobs.js"
};
static const unsigned char actions_js[] = {
#embed "actions.js"
};
static const unsigned char dom_js[] = {
#embed "dom.js"
};
static const unsigned char format_js[] = {
#embed "format.js"
};
static const unsigned char token_js[] = {
#embed "token.js"
};

#define HTML "text/html; charset=utf-8"
#define CSS "text/css; charset=utf-8"
#define JS "text/javascript; charset=utf-8"

static const struct wolfscale_console_file files[] = {
    {"index.html", HTML, index_html, sizeof index_html},
    {"console.css", CSS, console_css, sizeof console_css},
    {"console.js", JS, console_js, sizeof console_js},
    {"view.js", JS, view_js, sizeof view_js},
    {"bridge.js", JS, bridge_js, sizeof bridge_js},
    {"chart.js", JS, chart_js, sizeof chart_js},
    {"jobs.js", JS, jobs_js, sizeof jobs_js},
    {"actions.js", JS, actions_js, sizeof actions_js},
    {"dom.js", JS, dom_js, sizeof dom_js},
    {"format.js", JS, format_js, sizeof format_js},
    {"token.js", JS, token_js, sizeof token_js},
};

const struct wolfscale_console_file *wolfscale_console_files(size_t *count) {
    *count = sizeof files / sizeof *files;
    return files;
}
