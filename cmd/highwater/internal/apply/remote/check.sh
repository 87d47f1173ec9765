#!/bin/bash
# Checks the files in the archive on stdin with the binary that is going to read them. Prints the verdict, and the
# environment that the node would get.
#
# The settings name files in the configuration directory, so the check sees the new ones mounted there.
staged=$WORK/etc
mkdir "$staged" "$WORK/new"
tar -C "$WORK/new" --touch -xf -
user=$(node_user)
chown -R "$user" "$WORK/new"
[ ! -d "$CONF" ] || find "$CONF/" -mindepth 1 -maxdepth 1 -size -4096 -exec cp -a -t "$staged" {} +
cp -a --remove-destination "$WORK/new/." "$staged"

# The check has these properties of the unit. systemd gives the live directories the group and the modes, so they must
# be the service's own.
properties=(
  Environment ProtectSystem ProtectHome PrivateTmp ReadWritePaths BindPaths BindReadOnlyPaths
  StateDirectory StateDirectoryMode LogsDirectory LogsDirectoryMode
)
# The function "values NAME" prints the values of a property, with the user's drop-ins, one on each line.
if [ "$(systemctl show highwater -p LoadState --value)" = loaded ]; then
  properties+=(Group SupplementaryGroups) # before that, the package has not created its group
  values() {
    # systemctl escapes $ and ` for a shell, which systemd-run does not accept.
    # shellcheck disable=SC2016
    systemctl show highwater -p "${1/%File/Files}" --value | sed -E 's/(\\\\)|\\([$`])/\1\2/g; s/ \(ignore_errors=\w+\)$//'
  }
else # systemd reads no drop-in of a unit that is missing or masked
  unit=$(find {/etc,"$PACKAGE"{/usr,}/lib,{/usr,}/lib}/systemd/system/highwater.service -type f -print -quit 2> /dev/null) || true
  shopt -s nullglob
  values() {
    awk -v name="$1" '
      { line = line $0 }
      sub(/\\$/, " ", line) { next }
      sub("^[ \t]*" name "[ \t]*=[ \t]*", "", line) { sub(/[ \t\r]+$/, "", line); all = line == "" ? "" : all line "\n" }
      { line = "" }
      END { printf "%s", all }' "${unit:-/dev/null}" /{etc,run}/systemd/system/highwater.service.d/*.conf
  }
fi

options=(--quiet --pipe --collect --uid="$user" -p "BindReadOnlyPaths=$staged:$CONF")
for name in "${properties[@]}"; do
  while read -r value; do
    [ -z "$value" ] || options+=(-p "$name=$value")
  done <<< "$(values "$name")"
done
while read -r file; do
  file=${file#-}
  [ "$file" != "$CONF/highwater.env" ] || file=$staged/highwater.env
  [ -z "$file" ] || options+=(-p "EnvironmentFile=-$file")
done <<< "$(values EnvironmentFile)"

# systemd creates these, but a check must leave no trace.
created=("$CONF") missing=()
for name in $(values StateDirectory); do created+=("/var/lib/$name"); done
for name in $(values LogsDirectory); do created+=("/var/log/$name"); done
for directory in "${created[@]}"; do
  [ -e "$directory" ] || missing+=("$directory")
done
trap 'rmdir "${missing[@]}" 2> /dev/null || true' EXIT
mkdir -p "$CONF"

binary=highwater
[ ! -d "$PACKAGE" ] || binary=$PACKAGE/usr/bin/highwater
if verdict=$(systemd-run "${options[@]}" env "$binary" check-settings < /dev/null 2> /dev/null); then
  echo "verdict=$verdict"
else # a binary before v0.15.0 has only its exit code and its messages
  code=0
  output=$(systemd-run "${options[@]}" env "$binary" serve --check < /dev/null 2>&1) || code=$?
  echo "code=$code"
  echo "output=$(base64 -w0 <<< "$output")"
fi
if environment=$(systemd-run "${options[@]}" env -0 < /dev/null | base64 -w0); then
  echo "environment=$environment"
fi
