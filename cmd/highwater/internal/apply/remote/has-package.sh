#!/bin/bash
# Usage: has-package.sh SHA256. Prints true if the package is installed, and its binary has that checksum.
if [[ $(dpkg-query --status highwater) = *' ok installed'* ]] && [ "$(sha256sum < /usr/bin/highwater)" = "$1  -" ]; then
  echo true
fi
