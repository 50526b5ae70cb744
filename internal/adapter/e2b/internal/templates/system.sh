#!/bin/sh
# Adds to an image what E2B's template build adds, except packages. The arguments are a function and its own.
# The reference is provision.sh, user.go and configure.sh in e2b-dev/infra.
set -eu
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:$PATH

# A new mode copies a file into the template's layer, and toolkits such as CANN take many gigabytes.
max_local_kib=262144

has() { command -v "$1" >/dev/null; }

# needs PURPOSE PROGRAM... fails with a message if a program is missing.
needs() {
	purpose=$1
	shift
	for program; do
		has "$program" && continue
		echo "cannot $purpose: the image lacks $program"
		return 1
	done
}

# missing prints those of E2B's packages that work in a sandbox and are not installed, by Debian's names.
missing() {
	printf 'missing:'
	for pair in bash curl git jq less socat tar ip:iproute2 ping:iputils-ping sshd:openssh-server; do
		has "${pair%:*}" || printf ' %s' "${pair#*:}"
	done
	[ -s /etc/ssl/certs/ca-certificates.crt ] || [ -s /etc/pki/tls/certs/ca-bundle.crt ] || printf ' ca-certificates'
	echo
}

# copy_missing FROM TO keeps the files that TO has, and follows no link.
copy_missing() (
	for from in "$1"/* "$1"/.[!.]*; do
		to=$2/${from##*/}
		if [ -L "$to" ]; then
			continue
		elif [ -d "$to" ] && [ -d "$from" ]; then
			copy_missing "$from" "$to"
		elif [ ! -e "$to" ] && { [ -e "$from" ] || [ -L "$from" ]; }; then
			cp -a "$from" "$to"
		fi
	done
)

# give_home USER
give_home() {
	needs "set up /home/$1" mkdir cp chown id || return 0
	mkdir -p "/home/$1"
	copy_missing /etc/skel "/home/$1"
	uid=$(id -u "$1")
	gid=$(id -g "$1")
	if has find; then
		find "/home/$1" \( ! -user "$uid" -o ! -group "$gid" \) -exec chown -h "$uid:$gid" {} +
	else
		chown -hR "$uid:$gid" "/home/$1"
	fi
}

# account USER fills the home of an account that the instance has just created.
account() {
	if [ -d "/home/$1" ] && [ -z "$(ls -A "/home/$1")" ]; then
		give_home "$1"
	fi
}

# remove_password USER uses only /etc/shadow, because BusyBox misreads an empty password in /etc/passwd.
remove_password() {
	[ -f /etc/shadow ] || return 0
	needs "remove the password of $1" sed grep || return 0
	sed -i "s/^$1:[^:]*:/$1:x:/" /etc/passwd
	sed -i "s/^$1:[^:]*:/$1::/" /etc/shadow
	grep -q "^$1:" /etc/shadow || echo "$1::::::::" >>/etc/shadow
}

make_admin() {
	remove_password user
	needs "add user to the group sudo or wheel" sed || return 0
	for file in /etc/group /etc/gshadow; do
		[ ! -f $file ] || sed -i -E '/^(sudo|wheel):/{/[:,]user(,|$)/!{s/([^:])$/\1,/;s/$/user/;};}' $file
	done
}

# provision FILE CONTENT precedes the steps. The arguments are the profile that keeps PATH.
provision() {
	[ ! -e /etc/profile.d/e2b.sh ] || return 0 # the base is a template
	needs "set up the login shell" mkdir cat || return 0
	mkdir -p /etc/profile.d /root
	printf %s "$2" >"$1"
	echo 'export E2B_SANDBOX=true' >/etc/profile.d/e2b.sh
	[ ! -x /bin/bash ] || echo "export SHELL='/bin/bash'" >/etc/profile.d/shell.sh
	for file in /etc/profile.d/prompt.sh /etc/profile /root/.bashrc; do
		printf '\n%s\n' "export PS1='\\w \$ '" >>$file
	done
	# The variable ends the recursion of a .bashrc that reads /etc/profile.
	cat >>/etc/profile <<-'END'
		if [ -n "${BASH_VERSION-}" ] && [ -z "${_e2b_login-}" ]; then
		  _e2b_login=1
		  if [ -f ~/.bashrc ]; then . ~/.bashrc; fi
		  if [ -f ~/.profile ]; then . ~/.profile; fi
		  unset _e2b_login
		fi
	END
	if [ -f /etc/ssh/sshd_config ]; then
		printf '%s\n' '' 'PermitRootLogin yes' 'PermitEmptyPasswords yes' 'PasswordAuthentication yes' >>/etc/ssh/sshd_config
	fi
	remove_password root
	account user
	make_admin
}

# finalize follows the steps.
finalize() {
	give_home user
	make_admin
	needs "make /usr/local and /code writable" mkdir chmod du || return 0
	mkdir -p /usr/local/bin /code
	if ! has find; then
		chmod -R 777 /usr/local /code
		return
	fi
	find /code/ ! -type l ! -perm 777 -exec chmod 777 {} +
	size=$(du -sk /usr/local/)
	if [ "${size%%[!0-9]*}" -le $max_local_kib ]; then
		find /usr/local/ ! -type l ! -perm 777 -exec chmod 777 {} +
		return
	fi
	echo "/usr/local has more than $((max_local_kib / 1024)) MiB, so its files can be replaced, but not changed in place; use chmod in a step for those that must be"
	find /usr/local/ ! -type l \( -type d -o ! -perm -004 -o -path '*bin/*' ! -perm -001 \) -exec chmod 777 {} +
}

"$@"
