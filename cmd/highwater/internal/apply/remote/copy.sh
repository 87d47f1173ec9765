#!/bin/bash
# Usage: copy.sh [FILE SHA256]... Installs the files in the archive on stdin, unless a given file has another checksum.
#
# The archive also has two versions of .applied, the list of checksums by which a later run detects edits. .during accepts
# both the old and the new files, so that an interrupted copy is not taken for an edit. .after accepts only the new files.
while [ $# -gt 0 ]; do
  if [ "$(sha256sum < "$CONF/$1")" != "$2  -" ]; then
    echo "$CONF/$1 was edited while this command ran" >&2
    exit 1
  fi
  shift 2
done

mkdir -p "$CONF" # an operator may have erased the directory after removing the node
user=$(node_user)
# let_node_enter DIRECTORY makes the node's user the owner of a directory that it cannot enter. No other user gains access.
let_node_enter() {
  setpriv --reuid "$user" --regid "$(id -g "$user")" --init-groups test -x "$1" || { chown "$user" "$1" && chmod u+rx "$1"; }
}
let_node_enter "$CONF"
new=$CONF/.new
rm -rf "$new"
mkdir -m 700 "$new"
trap 'rm -rf "$new"' EXIT
tar -C "$new" --touch -xf -
cd "$new" || exit
chown -R "$user" .
find . -type f -exec sync {} +
mv -fT .during "$CONF/.applied"
sync "$CONF"
find . -type f ! -path ./.after -print0 | sort -z | while IFS= read -r -d '' name; do
  directory=$(dirname "$CONF/$name")
  mkdir -p "$directory"
  [ "$directory" = "$CONF/." ] || let_node_enter "$directory"
  mv -fT "$name" "$CONF/$name"
done
mv -fT .after "$CONF/.applied"
sync "$CONF"
