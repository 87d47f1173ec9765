#!/bin/bash
# Unpacks the package on stdin without installing it. Prints its version, and whether it is the installed one.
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
if cmp -s "$PACKAGE/usr/bin/highwater" /usr/bin/highwater && [[ $(dpkg-query --status highwater) = *' ok installed'* ]]; then
  echo installed=true
fi
