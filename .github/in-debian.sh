#!/usr/bin/env bash
# Runs a command of the checkout in Debian 12 with Swift, on a workflow's disposable machine: in-debian.sh COMMAND…
# The container is privileged, because the tests create network namespaces, loop devices and containers of their own.
# Those cannot keep their layers on the container's own overlay file system, so their folders are volumes.
set -euo pipefail
# shellcheck disable=SC2016  # the container's shell expands it
exec docker run --rm --init --privileged --env CI --env DEBFULLNAME --env DEBEMAIL \
    --volume /dev:/dev --volume /tmp --volume /var/lib/containers --volume "$PWD:/wolfscale" --workdir /wolfscale \
    swift:6.3-bookworm sh -c 'git config --global safe.directory "*" && apt-get update -qq && exec "$@"' sh "$@"
