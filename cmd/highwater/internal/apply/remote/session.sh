#!/bin/bash
# Runs the other scripts, as they arrive on stdin. The braces make bash read this whole script first.
#
# A request is the line "SIZE SCRIPT :ARGUMENT...", in base64 except for SIZE, and then SIZE bytes of input.
# The response is the line "TAG CODE :STDOUT :STDERR". A step runs only once it has arrived in full, and then to its end.
#
# An empty line only shows that the connection works. After 50 seconds of silence, the session ends, and so does its lock.
{
  trap '' HUP PIPE
  export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
  umask 022
  cd / || exit
  read -r tag
  # Refuse a terminal, which alters binary data. A terminal also merges stderr into stdout, so the refusal is sent as a response.
  if [ -t 0 ]; then
    printf '\n%s 1 : :\n' "$tag"
    exit 1
  fi
  if [ "$(id -u)" != 0 ]; then
    echo "the ssh user is not root: add --sudo" >&2
    exit 1
  fi
  WORK=$(mktemp -d /var/tmp/highwater-apply.XXXXXXXX) || exit
  # The package is unpacked elsewhere, because /var/tmp often forbids running programs.
  export WORK CONF=/etc/highwater PACKAGE=/var/cache/${WORK##*/} LOCK=/run/highwater-apply.lock
  trap 'rm -rf "$WORK" "$PACKAGE"' EXIT
  exec 8< "$WORK" # this lock tells lock.sh that the directory is in use
  flock 8
  # node_user prints the service's user, which a drop-in can change. It prints root until the package has created that user.
  # shellcheck disable=SC2317 # the steps call it
  node_user() {
    local name
    name=$(systemctl show highwater -p User --value)
    id -un -- "${name:-highwater}" 2> /dev/null || echo root
  }
  export -f node_user
  # lock.sh locks this descriptor. The steps inherit it, so the lock lasts until both the connection and its last step have ended.
  exec 9>> "$LOCK"

  printf '\n%s 0 : :\n' "$tag"
  silence=50 part=262144
  while read -r -t $silence -a request; do
    [ "${#request[@]}" != 0 ] || continue
    for ((left = request[0]; left > 0; left -= part)); do # each part has its own timeout, so a slow upload can finish
      timeout $silence head -c $((left < part ? left : part)) || exit
    done > "$WORK/in"
    [ "$(stat -c %s "$WORK/in")" = "${request[0]}" ] || exit
    base64 -d <<< "${request[1]}" > "$WORK/step" || exit
    arguments=()
    for argument in "${request[@]:2}"; do
      arguments+=("$(base64 -d <<< "${argument#:}")")
    done
    bash -euo pipefail "$WORK/step" "${arguments[@]}" < "$WORK/in" > "$WORK/out" 2> "$WORK/err"
    echo "$tag $? :$(base64 -w0 "$WORK/out") :$(base64 -w0 "$WORK/err")"
  done
  exit
}
