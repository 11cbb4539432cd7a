#!/usr/bin/env bash
# Runs MariaDB's own test suite on a cluster, through a follower's proxy. Each answer must be the one that MariaDB has recorded for
# the test, or else the one that the leader gives; no follower may stop, and all members must be equal in the end.
#   scripts/conformance.sh [--suite main,json] [--only REGEX] [--protocol ps] [--results DIRECTORY] [--no-build]
# --protocol ps prepares each statement and executes it; "cursor" also reads its rows with a cursor.
# conformance/skipped lists the tests that are left out, conformance/explained the differences that are right.
set -euo pipefail
# shellcheck source=scripts/lib/setup.sh
. "$(dirname "$0")/lib/setup.sh"

suites=main
only=.
results=
export protocol=
build_options=()
while [ $# -gt 0 ]; do
    case "$1" in
    --suite) suites=${2:?--suite needs names of suites} && shift ;;
    --only) only=${2:?--only needs a regular expression} && shift ;;
    --protocol) protocol=${2:?--protocol needs ps or cursor} && shift ;;
    --results) results=${2:?--results needs a directory} && shift ;;
    --no-build) build_options=(--no-build) ;;
    *) die "unknown option $1; there are --suite, --only, --protocol, --results and --no-build" ;;
    esac
    shift
done
[ -z "${WOLFSCALE_BINARY:-}" ] || build_options=(--no-build)

here=$root/scripts/conformance
need_packages mariadb-test mariadb-test-data perl
# In memory if possible: the tests wait for the disk thousands of times.
work=$(mktemp -d "$([ -w /dev/shm ] && echo /dev/shm || echo /tmp)/wolfscale-conformance.XXXXXX")
[ -n "$results" ] || results=$(mktemp -d /tmp/wolfscale-conformance.XXXXXX)
# Those of an earlier run would be mixed with these.
rm -rf "$results/direct" "$results/proxied"
mkdir -p "$results"
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
# shellcheck source=scripts/conformance/select.sh
. "$here/select.sh"
# shellcheck source=scripts/conformance/compare.sh
. "$here/compare.sh"

select_tests "$suites" "$only" "$here/skipped" >"$work/tests"
count=$(wc -l <"$work/tests")
[ "$count" -gt 0 ] || die "no test matches"
say "$count tests; results go to $results"
say "through a follower's proxy"
cp "$work/tests" "$work/proxied.tests"
"$here/session.sh" proxied "$work" "$results" "${build_options[@]}"
unexpected_answers >"$work/direct.tests"
if [ -s "$work/direct.tests" ]; then
    say "at the leader: $(wc -l <"$work/direct.tests") tests whose answer is not the recorded one"
    "$here/session.sh" direct "$work" "$results" --no-build
fi
compare_results
