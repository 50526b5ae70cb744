#!/usr/bin/env bash
# Reads any Debian suite from the mirrors that the host's apt uses, or from DEBIAN_MIRROR and DEBIAN_SECURITY_MIRROR.
# Usage: debian.sh sources SUITE                    print a sources.list with the release's updates
#        debian.sh unpack SUITE PACKAGE DIRECTORY   extract a package into a new directory; PACKAGE may end in :ARCH
set -euo pipefail
umask 022

# entry VARIABLE ARCHIVE SUITE prints one line of a sources.list.
entry() {
	local mirror=${!1:-}
	# shellcheck disable=SC2016 # apt expands this
	[ -n "$mirror" ] || mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI) $(COMPONENT)' |
		awk -v end="/$2(/|[.]list/?)?\$" '$1 ~ end && $2 == "main" && !n++ {print $1}')
	[ -n "$mirror" ] || { echo "apt has no source for the archive $2; set $1 to a mirror's URL" >&2; exit 1; }
	echo "deb [target=Packages signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $3 main"
}

unpack() {
	local suite=$1 package=$2 to=$3
	mkdir -p "${to%/*}"
	work=$(mktemp -d "$to.XXXXXX")
	trap 'rm -rf "$work"' EXIT
	local apt=(apt-get -qq -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=- -o Dir::State::status=/dev/null
		-o Dir::State::Lists="$work/lists" -o Dir::Cache="$work" -o Acquire::Retries=3 -o APT::Sandbox::User=root)
	[[ $package != *:* ]] || apt+=(-o APT::Architecture="${package#*:}" -o APT::Architectures="${package#*:}")
	entry DEBIAN_MIRROR debian "$suite" >"$work/sources.list"
	mkdir -p "$work/lists/partial"
	"${apt[@]}" update
	env -C "$work" "${apt[@]}" download "$package"
	dpkg-deb --extract "$work"/*.deb "$work/root"
	mv -T "$work/root" "$to"
}

case ${1:-}:$# in
sources:2)
	entry DEBIAN_MIRROR debian "$2"
	entry DEBIAN_MIRROR debian "$2-updates"
	entry DEBIAN_SECURITY_MIRROR debian-security "$2-security"
	;;
unpack:4) unpack "$2" "$3" "$(realpath -m "$4")" ;;
*) echo "usage: debian.sh sources SUITE | unpack SUITE PACKAGE DIRECTORY" >&2; exit 2 ;;
esac
