#include "CManual.h"

// `#embed` is part of C23. Clang has it for older standards too, and warns.
#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char problems_md[] = {
#embed "../../docs/reference/problems.md"
    , 0};

const char *wolfscale_problems_page(void) { return (const char *)problems_md; }
