#!/usr/bin/env bash
# Runs the linters of one language, or of all: scripts/lint.sh [swift|shell|python|workflows]…
# Files are found by their contents and names, so a new script is checked without being listed.
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"
cd "$root"
. scripts/lib/test-tools.sh

# These predate the checks of Python, and are left as they are.
unchecked_python='^(Tests/LabTests/Clients/((console_page|django_orm|s3list|s3server|sqlalchemy_orm)|drivers/python)'
unchecked_python+='|packaging/man_pages|scripts/structure)\.py$'

project_files() { find .ci .github deploy packaging scripts topologies Tests -type f -not -path 'Tests/Fixtures/*' "$@" | sort; }

lint_swift() { swift format lint --strict --recursive --parallel Package.swift Sources Tests; }

lint_shell() {
    need_packages shellcheck
    { project_files -name '*.sh'; project_files -not -name '*.*' | xargs grep -IlE '^#!.*\b(ba)?sh$'; } | xargs shellcheck -x
}

lint_python() {
    local environment=$root/.build/linters requirements=(ruff==0.17.8 mypy==2.5.0) files sources
    if [ "$(cat "$environment/complete" 2>/dev/null)" != "${requirements[*]}" ]; then
        need_packages python3-venv
        python3 -m venv --clear "$environment"
        "$environment/bin/pip" install -q --disable-pip-version-check --no-compile "${requirements[@]}"
        echo "${requirements[*]}" >"$environment/complete"
    fi
    mapfile -t files < <(project_files -name '*.py' | grep -vE "$unchecked_python")
    mapfile -t sources < <(printf '%s\n' "${files[@]}" | grep -vE '^(Tests/|$)')
    echo "ruff checks ${#files[@]} files, and mypy the ${#sources[@]} that are not tests"
    [ ${#files[@]} = 0 ] || "$environment/bin/ruff" check --no-cache "${files[@]}"
    [ ${#sources[@]} = 0 ] || "$environment/bin/mypy" --strict --cache-dir "$environment/cache" "${sources[@]}"
}

lint_workflows() {
    need_packages shellcheck
    PATH=$PATH:$root/.build/actionlint/bin
    command -v actionlint >/dev/null || need_conda_package actionlint actionlint ||
        die "actionlint is not installed; install it, or micromamba, with which this script installs it"
    actionlint .github/workflows/*.yml
}

[ $# -gt 0 ] || set -- swift shell python workflows
for language in "$@"; do
    declare -F "lint_$language" >/dev/null || die "there is no linter for $language; there are swift, shell, python and workflows"
    "lint_$language"
done
