#!/bin/bash
# Usage: package.sh recall|unpack SHA256. Prints whether the package with that checksum is the installed one.
#
# "unpack" unpacks the package on stdin without installing it, and also prints its version. "recall" needs no upload, but
# knows only the package that was unpacked last since the machine booted.
description=/run/highwater-apply.package

# describe VERSION ROOT SCRIPTS CONFFILES lists what distinguishes two packages, given the paths of the files on stdin.
# CONFFILES has the lines "PATH MD5" of the configuration as it was shipped. Minimal systems omit the documentation.
describe() {
  local path
  printf '%s\n' "$1" "$4"
  for path in preinst postinst prerm postrm; do
    [ ! -e "$3$path" ] || echo "$path $(md5sum < "$3$path")"
  done
  sort | while read -r path; do
    if [ -f "$2$path" ] && [[ $path != /usr/share/doc/* && $4 != *"$path "* ]]; then echo "$path $(md5sum < "$2$path")"; fi
  done
}

describe_installed() {
  [[ $(dpkg-query --status highwater 2> /dev/null) = *' ok installed'* ]] || return 0
  # shellcheck disable=SC2016 # these are dpkg's variables
  dpkg-query --listfiles highwater | describe "$(dpkg-query --show -f '${Version}' highwater)" '' /var/lib/dpkg/info/highwater. \
    "$(dpkg-query --show -f '${Conffiles}\n' highwater | awk 'NF == 2 { print $1, $2 }' | sort)"
}

describe_unpacked() {
  local path conffiles
  dpkg-deb --control "$WORK/highwater.deb" "$WORK/control"
  touch "$WORK/control/conffiles"
  conffiles=$(grep ^/ "$WORK/control/conffiles" | sort | while read -r path; do
    echo "$path $(md5sum < "$PACKAGE$path" | cut -d ' ' -f 1)"
  done) || true
  find "$PACKAGE" -printf '/%P\n' | describe "$(dpkg-deb --field "$WORK/highwater.deb" Version)" "$PACKAGE" "$WORK/control/" "$conffiles"
}

if [ "$1" = unpack ]; then
  mv "$WORK/in" "$WORK/highwater.deb"
  name=$(dpkg-deb --field "$WORK/highwater.deb" Package)
  if [ "$name" != highwater ]; then
    echo "it is the package $name, not highwater" >&2
    exit 1
  fi
  mkdir "$PACKAGE"
  dpkg-deb --extract "$WORK/highwater.deb" "$PACKAGE"
  chmod 755 "$PACKAGE"
  version=$("$PACKAGE/usr/bin/highwater" version --json)
  echo "version=$version"
  { echo "$2"; describe_unpacked; } > "$description"
fi
if cmp -s "$description" <(echo "$2"; describe_installed); then
  echo installed=true
fi
