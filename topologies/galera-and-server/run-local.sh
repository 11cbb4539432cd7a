#!/usr/bin/env bash
# Runs a bridge from a Galera cluster of three nodes to one ordinary server, on this machine.
#   topologies/galera-and-server/run-local.sh [--demo] [--witness] [--no-build]
exec "$(dirname "$0")/../galera-bridge/run-local.sh" --ordinary b "$@"
