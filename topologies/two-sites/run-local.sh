#!/usr/bin/env bash
# Two sites of three hosts on this machine: a planned move there and back under load, a burnt site, and its return.
#   [WITNESS=no] topologies/two-sites/run-local.sh [--no-build] [--dir DIRECTORY]
set -euo pipefail
# shellcheck source=topologies/lib/local.sh
. "$(dirname "$0")/../lib/local.sh"

here=$(cd "$(dirname "$0")" && pwd)
witness=${WITNESS:-yes}
begin
for name in {east,west}-{1,2,3}; do node "$name" "$here/${name%-*}.toml" 127.0.0.1 env WOLFSCALE_NODE_ID="$name"; done
[ "$witness" = no ] || node witness "$here/witness.toml" 127.0.0.1

votes_are_at() {
    find_leader && http "$leader" /cluster/nodes |
        jq -e --arg site "$1" '[.[] | select(.role == "voter") | .site] == [$site, $site, $site]'
}
has_written() { [ "$(written)" -gt "$1" ]; }
serves() {
    wait_for "the three hosts of $1 vote" 120 votes_are_at "$1"
    wait_for "writes go on" 120 has_written $(($(written) + 20))
}
takes_over_by_itself() { [[ $(on_node west-1 members) = *"by itself"* ]]; }
# A host with writes that the other site lacks exports them, and waits until a person agrees.
stands_by() {
    if http "$1" /status | jq -e '.database.state == "diverged"'; then on_node west-1 rebuild "$1" --yes; fi
    http "$1" /status | jq -e '.node.role == "learner" and .database.state == "replica"'
}

say "east and west in $dir"
start_all
touch "$dir/written"
start_writer
for site in west east; do
    say "wolfscale switchover --site $site, while a client writes"
    on_node west-1 switchover --site $site
    serves $site
done
[ "$witness" = no ] || wait_for "west could take over by itself" 120 takes_over_by_itself
stop_writer
compare {east,west}-{1,2,3}

say "east burns: kill -9 of all its agents and databases"
for name in east-{1,2,3}; do kill_node "$name"; done
[ "$witness" != no ] || wait_for "wolfscale recover --site west" 60 on_node west-1 recover --site west --yes
wait_for "the three hosts of west vote" 120 votes_are_at west
wait_for "west takes writes" 120 app_at "$leader" -e "REPLACE INTO notes (id, note) VALUES (0, 'after the fire')"
on_node west-1 members

say "east comes back"
for name in east-{1,2,3}; do start "$name" start; done
for name in east-{1,2,3}; do wait_for "$name stands by" 240 stands_by "$name"; done
compare {east,west}-{1,2,3}
on_node east-1 status
say "done; everything is stopped and removed"
