# Assigns each test with real servers to exactly one tier. A test that no list names is in the slow tier, which CI runs.
# shellcheck shell=bash
tier_lists=${root:?}/Tests

lab_tests() { grep '^LabTests\.' "${logs:?}/tests"; }
listed_in() { without_comments "$tier_lists/$1-tests.txt"; } # quick|extended
tier_pattern() { echo "[./]($(listed_in "$1" | paste -sd'|'))[/(]"; } # quick|extended

tests_of() { # quick|slow|extended
    if [ "$1" = slow ]; then
        lab_tests | grep -vE "$(tier_pattern quick)|$(tier_pattern extended)"
    else
        lab_tests | grep -E "$(tier_pattern "$1")"
    fi
}

check_tier_lists() {
    local tier name
    for tier in quick extended; do
        for name in $(listed_in $tier); do
            grep -qE "^LabTests.*[./]${name}[/(]" "$logs/tests" ||
                die "Tests/$tier-tests.txt names $name, and there is no such test; correct or remove the line"
        done
    done
    if name=$(tests_of quick | grep -E "$(tier_pattern extended)"); then
        die "both Tests/quick-tests.txt and Tests/extended-tests.txt select these tests; keep each in one list:"$'\n'"$name"
    fi
}
