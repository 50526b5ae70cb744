//go:build docker

package builds

import (
	"skerry.internal/e2e/internal/devtest"
)

// systemContext has packages, an archive from Windows, and on x86 a 32-bit program that needs no libc.
const systemContext = `cp ` + devtest.DebianMirror + `/{sensible-utils,cron-daemon-common,cron,sudo,libcap2-bin}.deb .
	cp $(command -v busybox) ping
	touch file; tar cf windows.tar --mtime @1000000000 --owner 197609 --group 197121 file
	if [ $(uname -m) = x86_64 ]; then
		echo '.globl _start; _start: mov $1, %eax; mov $32, %ebx; int $0x80' | gcc -m32 -nostdlib -static -s -x assembler -o exit32 -
	fi`

// systemDockerfile gives ping the capability that Debian's has.
const systemDockerfile = `FROM $BASE
COPY . /opt/probe
RUN cd /opt/probe && dpkg --force-unsafe-io -i sensible-utils.deb cron-daemon-common.deb && dpkg --force-unsafe-io -i cron.deb sudo.deb libcap2-bin.deb && \
	useradd -m -G staff dev && echo 'dev ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/dev && \
	install -m 4755 /usr/bin/id setuid && install -m 2755 -g mail /usr/bin/id setgid && \
	cp /usr/bin/head capable && setcap cap_dac_override+ep capable && setcap cap_net_raw+ep ping
`

// systemCases probe the running system.
var systemCases = []dockerCase{
	{name: "root", context: systemContext, dockerfiles: []string{systemDockerfile}, probes: rootSystemProbes},
	{name: "user", context: systemContext, dockerfiles: []string{systemDockerfile + "USER dev"}, probes: userSystemProbes},
	{name: "sudo-in-a-build", context: systemContext, dockerfiles: []string{systemDockerfile + "USER dev\nRUN sudo mkdir /opt/app"}, probes: []dockerProbe{
		{name: "the directory", script: "owners /opt/app", docker: "/opt/app=0:0,755"},
	}},
	{name: "argument-named-user", dockerfiles: []string{"FROM $BASE\nARG USER=dev\nRUN useradd -m $USER"}, probes: []dockerProbe{
		{name: "the account", script: "id dev && owners /home/dev"},
	}},
	{name: "image-variables", startFlags: "--cpus 2",
		dockerfiles: []string{"FROM $BASE\nENV USER=dev LOGNAME=log HOME=/srv SHELL=/bin/dash LANG=C TMPDIR=/var/tmp OMP_NUM_THREADS=1 GOMAXPROCS=7 PYTHONUNBUFFERED="},
		probes: []dockerProbe{
			{name: "they win", script: "echo $USER $LOGNAME $HOME $SHELL $LANG $TMPDIR $OMP_NUM_THREADS $GOMAXPROCS ${PYTHONUNBUFFERED:-empty}"},
			{name: "MAKEFLAGS", script: "echo ${MAKEFLAGS-unset}"},
		}},
	{name: "user-without-account", dockerfiles: []string{"FROM $BASE\nUSER 1234:50"}, probes: []dockerProbe{
		{name: "ids", script: "id -u; id -G"},
		{name: "HOME", script: "echo $HOME", docker: "/"},
	}},
}

const (
	pingProbe     = "/opt/probe/ping -c 1 127.0.0.1 | grep -o '1 packets received'"
	terminalProbe = `SHELL=/bin/sh script -qec 'stat -c %U:%G,%a $(tty)' /dev/null </dev/null`
)

var rootSystemProbes = []dockerProbe{
	{name: "ids and groups", script: "id; grep ^Groups /proc/self/status", docker: "uid=0(root) gid=0(root) groups=0(root) Groups: 0"},
	{name: "umask and directory", script: "umask; pwd"},
	{name: "capabilities", script: "grep -E '^Cap(Prm|Eff|Bnd)' /proc/self/status"},
	{name: "inherited capabilities", script: "grep -E '^Cap(Inh|Amb)' /proc/self/status"},
	{name: "no_new_privs", script: "grep NoNewPrivs /proc/self/status"},
	{name: "signals", script: "grep -E '^Sig(Blk|Ign)' /proc/self/status", docker: "SigBlk: 0000000000000000 SigIgn: 0000000000000000", oldDocker: "the reference inherits signal 32 as ignored from make"},
	{name: "open files", script: "ls /proc/self/fd"},
	{name: "standard input", script: "wc -c"},
	{name: "HOME and PATH", script: "printenv HOME PATH"},
	{name: "default variables", script: "printenv USER LOGNAME SHELL LANG PYTHONUNBUFFERED || echo none", docker: "none", skerry: "root root /bin/bash C.UTF-8 1"},
	{name: "other variables", script: "compgen -e | grep -vxE 'USER|LOGNAME|SHELL|LANG|PYTHONUNBUFFERED'", docker: "HOME HOSTNAME PATH PWD SHLVL"},
	{name: "HOSTNAME", script: `[ "$(printenv HOSTNAME)" = $(hostname) ] && echo same`},
	{name: "/etc/hostname", script: `[ "$(cat /etc/hostname)" = $(hostname) ] && echo same`},
	{name: "/etc/hosts", script: `getent -s files hosts 127.0.0.1 ::1 | awk '{ print $1, $2 }'`, docker: "127.0.0.1 localhost ::1 localhost"},
	{name: "/etc/mtab", script: "readlink /etc/mtab"},
	{name: "/.dockerenv", script: "ls /.dockerenv", docker: "/.dockerenv"},
	{name: "/dev", script: "ls /dev | grep -vx core", skerry: "fd full null ptmx pts random shm stderr stdin stdout tty urandom zero"},
	{name: "links in /dev", script: "readlink /dev/{fd,stdin,stdout,stderr,ptmx}"},
	{name: "devices", script: "cd /dev; stat -c %n=%t:%T,%a null zero full random urandom tty"},
	{name: "owners of devices", script: "owners /dev/{null,tty}", skerry: "/dev/null=65534:65534,666 /dev/tty=65534:65534,666"},
	{name: "the root directory", script: "owners /", docker: "/=0:0,755"},
	{name: "directories", script: "owners /tmp /run /root /var/tmp /dev /dev/shm /dev/pts"},
	{name: "a new link in /dev", script: "ln -s null /dev/mine && rm /dev/mine && echo done"},
	{name: "one file system", script: "stat -c %d / /tmp /run /root /home | uniq | wc -l"},
	{name: "/sys", script: "ls -d /sys/devices/system/cpu/online /sys/fs/cgroup"},
	{name: "interfaces in /sys", script: "ls /sys/class/net | grep -x lo || echo none", skerry: "none"},
	{name: "a terminal's owner", script: terminalProbe},
	{name: "personality", script: "setarch linux32 uname -m"},
	{name: "a 32-bit program", script: "/opt/probe/exit32 2>/dev/null; echo $?"},
	{name: "a large owner in an archive", script: "cd /tmp; tar xf /opt/probe/windows.tar && owners file"},
	{name: "mknod", script: "mknod /tmp/null c 1 3 && stat -c %F /tmp/null", skerry: "mknod: /tmp/null: Operation not permitted [exit 1]"},
	{name: "mkfifo", script: "mkfifo /tmp/fifo && stat -c %F /tmp/fifo"},
	{name: "chroot", script: "chroot / echo done"},
	{name: "nice", script: "echo $(($(nice -n 1 nice) - $(nice)))"},
	{name: "System V IPC", script: "ipcmk -M 4096 -Q -S 1 | wc -l"},
	{name: "su", script: "su - dev -c 'id; pwd'"},
	{name: "stored modes and capabilities", script: "cd /opt/probe; owners setuid setgid /usr/bin/{sudo,crontab} && getcap capable ping"},
	{name: "ping", script: pingProbe},
}

var userSystemProbes = []dockerProbe{
	{name: "ids and groups", script: "id; grep ^Groups /proc/self/status"},
	{name: "umask and directories", script: "umask; pwd; echo $HOME"},
	{name: "capabilities", script: "awk '/^Cap(Inh|Prm|Eff|Amb)/ { print $2 }' /proc/self/status | uniq", docker: "0000000000000000"},
	{name: "root's files", script: "test -r /etc/shadow || test -w /etc || echo closed"},
	{name: "set-uid", script: "/opt/probe/setuid -un"},
	{name: "set-gid", script: "/opt/probe/setgid -gn"},
	{name: "file capabilities", script: "/opt/probe/capable -c 4 /etc/shadow"},
	{name: "the image's sudo", script: "command -v sudo; sudo id && sudo -u mail id"},
	{name: "crontab", script: "echo '@daily true' | crontab - && crontab -l"},
	{name: "ping", script: pingProbe},
	{name: "an ICMP socket without a capability", script: `perl -MSocket -e 'socket(S, AF_INET, SOCK_DGRAM, 1) or die "$!\n"; print "open"'`},
	{name: "port 80", script: `perl -MIO::Socket::INET -e 'IO::Socket::INET->new(LocalAddr => "127.0.0.1:80", Listen => 1) or die "$!\n"; print "bound"'`},
	{name: "a terminal's owner", script: terminalProbe},
	{name: "/dev/stdout", script: "echo out >> /dev/stdout; cat <(echo substituted)"},
	{name: "/dev/shm", script: "touch /dev/shm/f && owners /dev/shm/f"},
}
