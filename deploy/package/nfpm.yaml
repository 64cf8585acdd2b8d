# What a package has. deploy/package/build sets the variables.
name: warren
arch: ${ARCH}
version: ${VERSION}
section: net
priority: optional
maintainer: The Warren authors
mtime: ${MTIME}
description: |
  AMQP 0-9-1 message broker, clustered by Raft
  Compatible with RabbitMQ clients. A three-node cluster keeps persistent messages when one node fails.
depends:
  - passwd
overrides:
  rpm:
    depends:
      - shadow-utils
contents:
  - {src: "${BINARY}", dst: /usr/bin/warren, expand: true, file_info: {mode: 0755}}
  - {src: deploy/systemd/warren.service, dst: /usr/lib/systemd/system/warren.service, file_info: {mode: 0644}}
  - {src: deploy/package/warren.conf, dst: /etc/warren/warren.conf, type: "config|noreplace", file_info: {mode: 0640}}
  - {dst: /etc/warren/conf.d, type: dir}
  - {src: "${COMPLETIONS}/bash", dst: /usr/share/bash-completion/completions/warren, expand: true, file_info: {mode: 0644}}
  - {src: "${COMPLETIONS}/zsh", dst: /usr/share/zsh/vendor-completions/_warren, expand: true, file_info: {mode: 0644}, packager: deb}
  - {src: "${COMPLETIONS}/zsh", dst: /usr/share/zsh/site-functions/_warren, expand: true, file_info: {mode: 0644}, packager: rpm}
  - {src: "${COMPLETIONS}/fish", dst: /usr/share/fish/vendor_completions.d/warren.fish, expand: true, file_info: {mode: 0644}}
  - {src: README.md, dst: /usr/share/doc/warren/README.md, file_info: {mode: 0644}}
  # Minimal systems do not install the files in /usr/share/doc.
  - {src: "${NOTICES}", dst: /usr/share/licenses/warren/THIRD-PARTY-NOTICES.txt, expand: true, file_info: {mode: 0644}}
  - {src: "${DOCS}", dst: /usr/share/doc/warren, type: tree, expand: true}
scripts:
  preinstall: deploy/package/scripts/before-install
  postinstall: deploy/package/scripts/after-install
  preremove: deploy/package/scripts/before-remove
  postremove: deploy/package/scripts/after-remove
