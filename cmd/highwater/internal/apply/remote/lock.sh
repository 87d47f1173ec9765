#!/bin/bash
# Usage: lock.sh HOLDER. Takes the machine's lock, or prints its holder and exits with 75.
if ! flock -w 5 9; then
  cat "$LOCK"
  exit 75
fi
printf '%s\n' "$1" > "$LOCK"

# Delete the temporary files that a power cut has left of earlier runs, because they include private keys. A session that
# is still running locks its directory before it writes any file there, so a directory with files and no lock is abandoned.
for directory in {"${WORK%/*}","${PACKAGE%/*}"}/highwater-apply.*; do
  owner=${WORK%/*}/${directory##*/}
  if [ -O "$directory" ] && [ ! -L "$directory" ] && [ -n "$(ls -A "$directory")" ]; then
    if [ ! -e "$owner" ] || flock -n "$owner" true; then rm -rf "$directory" || true; fi
  fi
done
rm -rf "$CONF/.new" || true # a read-only disk must not keep the machine from being inspected
