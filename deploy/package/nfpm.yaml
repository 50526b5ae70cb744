# Paths are relative to the staging directory of build.sh.
name: skerry
arch: ${PACKAGE_ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
section: admin
maintainer: The Skerry project
license: Apache-2.0
description: |-
  Sandboxed workspaces for AI agents on HPC and NPU hosts
  Contains the coordinator, the runner and the skerry command.
depends: [bubblewrap]
recommends: [python3, ca-certificates]
suggests: [git, poppler-utils, poppler-data]
contents:
  - {src: usr/bin/, dst: /usr/bin}
  - {src: usr/lib/, dst: /usr/lib}
  - {src: usr/share/man/, dst: /usr/share/man}
  - {src: usr/share/bash-completion/, dst: /usr/share/bash-completion}
  - {src: usr/share/fish/, dst: /usr/share/fish}
  - {src: usr/share/zsh/site-functions/, dst: /usr/share/zsh/site-functions, packager: rpm}
  - {src: usr/share/zsh/site-functions/, dst: /usr/share/zsh/vendor-completions, packager: deb}
  - {src: usr/share/skerry, dst: /usr/share/skerry, type: tree}
  - {src: usr/share/doc/skerry, dst: /usr/share/doc/skerry, type: tree}
  - {dst: /etc/skerry, type: dir}
scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
