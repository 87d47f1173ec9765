#!/bin/bash
# Usage: data.sh ACTION DIRECTORY ARGUMENT... Acts on a stopped node's data directory, for a recovery.
action=$1 directory=$2
shift 2
binary=highwater
[ ! -d "$PACKAGE" ] || binary=$PACKAGE/usr/bin/highwater

case $action in
  read) "$binary" recover --dry-run --json --data-dir "$directory" "$@" ;;
  recover) "$binary" recover --pause --yes --json --data-dir "$directory" "$@" ;;
  restore) # from the backup on stdin
    [ -e "$directory" ] || install -d -m 700 -o "$(node_user)" "$directory"
    "$binary" recover --pause --yes --json --data-dir "$directory" --from-backup "$WORK/in" "$@"
    ;;
  set-aside) # moves the files into lost+found, which every release ignores, because a mount point cannot be renamed
    [ -e "$directory" ] && [ -n "$(ls -A -I lost+found "$directory")" ] || exit 0
    [ -e "$directory/lost+found" ] || mkdir -m 700 "$directory/lost+found"
    target=$(mktemp -d "$directory/lost+found/highwater-$(date -u +%Y%m%dT%H%M%SZ).XXX")
    find "$directory/" -mindepth 1 -maxdepth 1 ! -name lost+found -exec mv -t "$target" {} +
    sync "$target" "$directory/lost+found" "$directory"
    echo "$target"
    ;;
  *) exit 2 ;;
esac
