# shellcheck shell=bash
# Sourced after machines.sh, with a running cluster. It sets up what docs/operate/proxy.md assumes: MinIO with a bucket and
# a user, and the machine proxy. MinIO runs on the operator's machine.

# new_proxy_machine destroys the machine, and leaves one without the package.
new_proxy_machine() {
  machine destroy proxy
  machine boot proxy=4
}

# start_by_hand STATE-DIR runs the installed binary as the user nobody, in a unit of the operator's own.
start_by_hand() {
  ssh proxy 'cat > /etc/store-ca.crt' < cluster/certs/ca.crt
  cat << END | ssh proxy 'cat > /etc/systemd/system/highwater-proxy.service'
[Service]
User=nobody
Environment=HIGHWATER_NO_AUTHORITY=true SSL_CERT_FILE=/etc/store-ca.crt "HIGHWATER_BACKEND_HEADER=Referer: $(< proxy-secret)"
ExecStart=highwater fence proxy https://store:9000 --listen :8080 --state-dir $1 --rule '* /exports/{job}/{key...} => exports/{job}'
[Install]
WantedBy=multi-user.target
END
  ssh proxy 'systemctl daemon-reload && systemctl enable --now highwater-proxy'
  await highwater fence status http://proxy:8080
}

# stop_by_hand does what the page says about such a unit.
stop_by_hand() { ssh proxy 'systemctl disable --now highwater-proxy && rm /etc/systemd/system/highwater-proxy.service'; }

# put URL OPTION... writes an object with curl, and prints the status.
put() {
  curl -s -o response -w '%{http_code}' --aws-sigv4 aws:amz:us-east-1:s3 --user exporter:exporter-secret -X PUT \
    -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' -H 'Content-Type: text/plain' -d content "${@:2}" "$1"
}

# through_proxy TOKEN KEY and direct SECRET print the status of a write.
through_proxy() {
  put "http://store:9000/exports/$2" --noproxy '' --proxy "$PROXY" --proxy-user "fence:$1" \
    ${SSL_CERT_FILE:+--proxy-cacert "$SSL_CERT_FILE"}
}
direct() { put https://store:9000/exports/direct --cacert cluster/certs/ca.crt --referer "$1"; }

# gets STATUS COMMAND... succeeds if the write gets that status.
gets() {
  local status
  status=$("${@:2}")
  [ "$status" = "$1" ] || { echo "${*:2} got $status, want $1: $(cat response)"; return 1; }
}

# take_over replaces the holder of exports/daily. Its token is in $HOLDER, and its predecessor's in $STALE.
take_over() {
  STALE=$HOLDER
  highwater release exports/daily --token "$STALE"
  HOLDER=$(highwater acquire exports/daily --ttl 1h)
}

printf '%s\n' '10.0.0.4 proxy' '10.0.0.254 store' >> /etc/hosts
new_proxy_machine

export MC_HOST_admin=https://root:root-secret@store:9000
mkdir -p ~/.minio/certs ~/.mc/certs/CAs
cp -r cluster/certs store-certs
highwater cert node --dir store-certs --id store --host store
cp store-certs/store.crt ~/.minio/certs/public.crt
cp store-certs/store.key ~/.minio/certs/private.key
cp store-certs/ca.crt ~/.mc/certs/CAs
MINIO_ROOT_USER=root MINIO_ROOT_PASSWORD=root-secret MINIO_UPDATE=off MINIO_BROWSER=off \
  minio server --address store:9000 objects > minio.log 2>&1 &
await 'mc mb --ignore-existing admin/exports && mc admin user add admin exporter exporter-secret'
mc admin policy attach admin readwrite --user exporter
HOLDER=$(highwater acquire exports/daily --ttl 1h)
