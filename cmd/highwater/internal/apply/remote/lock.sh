#!/bin/bash
# Usage: lock.sh HOLDER. Takes the machine's lock, or prints its holder and exits with 75.
if ! flock -w 5 9; then
  cat "$LOCK"
  exit 75
fi
printf '%s\n' "$1" > "$LOCK"
