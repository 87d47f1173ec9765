#!/bin/bash
# Checks the files in the archive on stdin with the binary that is going to read them. Prints the check's exit code and
# output, and the environment that the node would get.
#
# The settings name files in the configuration directory, so the check sees the new ones mounted there.
staged=$WORK/etc
mkdir "$staged" "$WORK/new"
tar -C "$WORK/new" --touch -xf -
user=$(node_user)
chown -R "$user" "$WORK/new"
[ ! -d "$CONF" ] || find "$CONF/" -mindepth 1 -maxdepth 1 -size -4096 -exec cp -a -t "$staged" {} +
cp -a --remove-destination "$WORK/new/." "$staged"

# systemd creates these, but a check must leave no trace.
missing=()
for directory in "$CONF" /var/lib/highwater /var/log/highwater; do
  [ -e "$directory" ] || missing+=("$directory")
done
trap 'rmdir "${missing[@]}" 2> /dev/null || true' EXIT
mkdir -p "$CONF"

property() { systemctl show highwater -p "$1" --value; }
options=(
  --quiet --pipe --collect --uid="$user" -p "BindReadOnlyPaths=$staged:$CONF"
  -p ProtectSystem=strict -p ProtectHome=yes -p PrivateTmp=yes
  -p StateDirectory=highwater -p StateDirectoryMode=0700 -p LogsDirectory=highwater -p LogsDirectoryMode=0700
)
if [ "$(property LoadState)" = loaded ]; then # with the user's drop-ins
  # systemd gives the live directories this group and these modes, so they must be the service's own.
  for name in Group StateDirectoryMode LogsDirectoryMode; do
    value=$(property "$name")
    [ -z "$value" ] || options+=(-p "$name=$value")
  done
  for name in Environment ReadWritePaths SupplementaryGroups; do
    # systemctl escapes $ and ` for a shell, which systemd-run does not accept.
    # shellcheck disable=SC2016
    options+=(-p "$name=$(property "$name" | sed -E 's/(\\\\)|\\([$`])/\1\2/g')")
  done
  while read -r file _; do
    [ "$file" != "$CONF/highwater.env" ] || file=$staged/highwater.env
    [ -z "$file" ] || options+=(-p "EnvironmentFile=-$file")
  done <<< "$(property EnvironmentFiles)"
else
  options+=(-p Environment=HIGHWATER_DATA_DIR=/var/lib/highwater -p "EnvironmentFile=$staged/highwater.env")
fi

binary=highwater
[ ! -d "$PACKAGE" ] || binary=$PACKAGE/usr/bin/highwater
code=0
output=$(systemd-run "${options[@]}" env "$binary" serve --check < /dev/null 2>&1) || code=$?
echo "code=$code"
echo "output=$(base64 -w0 <<< "$output")"
if environment=$(systemd-run "${options[@]}" env -0 < /dev/null | base64 -w0); then
  echo "environment=$environment"
fi
