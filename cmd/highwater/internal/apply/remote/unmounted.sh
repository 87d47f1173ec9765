#!/bin/bash
# Usage: unmounted.sh DIRECTORY. Prints a mount point above the directory, or the directory itself, that fstab or a mount
# unit names, and at which nothing is mounted.
for path in "$(realpath -ms "$1")" "$(realpath -m "$1")"; do
  while [ "$path" != / ]; do
    unit=$(systemd-escape --path --suffix=mount "$path")
    if { findmnt --fstab --mountpoint "$path" > /dev/null || [ "$(systemctl show -p LoadState --value -- "$unit")" = loaded ]; } &&
      ! findmnt --mountpoint "$path" --types noautofs > /dev/null; then
      echo "$path"
      exit
    fi
    path=$(dirname "$path")
  done
done
