#!/bin/bash
# Usage: has-data.sh DIRECTORY... Prints true unless all these data directories are certain to hold no cluster's state.
has_data() {
  if highwater has-data -- "$1" 2> /dev/null; then
    return
  fi
  # Until highwater apply installs the package, the machine may have no binary with the command has-data, so look at the
  # files. A node that only waits to join has files too, but its file log-end is empty. Without log-end, any file counts as data.
  if [ ! -e "$1" ]; then
    echo false
  elif [ -e "$1/log-end" ]; then
    if [ -s "$1/log-end" ]; then echo true; else echo false; fi
  elif entries=$(ls -A -I lost+found "$1") && [ -z "$entries" ]; then
    echo false
  else
    echo true
  fi
}

for directory; do
  if [ "$(has_data "$directory")" != false ]; then
    echo true
    exit
  fi
done
echo false
