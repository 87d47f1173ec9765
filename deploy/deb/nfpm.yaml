# The Debian package. scripts/release sets the variables and stages the files in nfpm's working directory.
name: highwater
arch: ${DEB_ARCH}
version: ${DEB_VERSION}
version_schema: none
section: net
maintainer: Highwater project
homepage: https://github.com/highwater/highwater
description: |
  lease service with fencing tokens
  A Raft cluster that issues leases, fencing tokens and sequences over HTTP,
  and its command-line client.
depends: [passwd]
recommends: [ca-certificates, logrotate]
contents:
  - {src: highwater, dst: /usr/bin/highwater}
  - {src: deb/highwater.service, dst: /usr/lib/systemd/system/highwater.service}
  - {src: deb/highwater-proxy.service, dst: /usr/lib/systemd/system/highwater-proxy.service}
  # Never change these two files, not even a comment. Where an operator has edited one, as on every node, dpkg would ask
  # which version to keep, and an unattended upgrade would fail at that question.
  - {src: deb/highwater.env, dst: /etc/highwater/highwater.env, type: config|noreplace, file_info: {mode: 0600}}
  - {src: deb/logrotate, dst: /etc/logrotate.d/highwater, type: config|noreplace}
  - {src: completion/highwater.bash, dst: /usr/share/bash-completion/completions/highwater}
  - {src: completion/highwater.zsh, dst: /usr/share/zsh/vendor-completions/_highwater}
  - {src: completion/highwater.fish, dst: /usr/share/fish/vendor_completions.d/highwater.fish}
  - {src: ../manual, dst: /usr/share/doc/highwater, type: tree}
scripts:
  postinstall: deb/postinst
  preremove: deb/prerm
  postremove: deb/postrm
