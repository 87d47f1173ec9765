#!/bin/bash
# Replaces the machine's record of recoveries with stdin.
mkdir -p "$CONF"
cat > "$CONF/.recovery.new"
sync "$CONF/.recovery.new"
mv -fT "$CONF/.recovery.new" "$CONF/.recovery"
sync "$CONF"
