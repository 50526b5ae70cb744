package builds

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
)

// dockerfileCases have the results that follow from BuildKit's source. They work on Debian
// and on BusyBox with bash, and TestSameResultsAsDocker checks them against Docker.
var dockerfileCases = []dockerCase{{
	name:       "inherited",
	context:    "echo copied > file",
	buildFlags: "--build-arg GIVEN=given",
	dockerfiles: []string{`FROM $BASE
SHELL ["/bin/bash", "-c"]
ONBUILD ARG GIVEN
ONBUILD COPY file /triggers
ONBUILD ENV FROM_TRIGGER=1
ONBUILD RUN echo $GIVEN >> /triggers; echo ran >> /count`, `FROM $BASE
RUN source /dev/null; echo $0 > /shell; echo own >> /triggers`, `FROM $BASE
RUN echo $0 >> /shell`},
	probes: []dockerProbe{
		{name: "SHELL", script: "cat /shell", docker: "/bin/bash /bin/bash"},
		{name: "ONBUILD runs first", script: "cat /triggers; echo $FROM_TRIGGER", docker: "copied given own 1"},
		{name: "ONBUILD runs once", script: "cat /count", docker: "ran"},
	},
}, {
	name: "variables",
	dockerfiles: []string{`ARG GLOBAL=global HIDDEN=hidden
FROM $BASE AS first
ENV V=1 KEPT=env dotted.name=dot EMPTY=
ARG V=2
ARG W=arg
ARG KEPT
ARG GLOBAL
ARG USER=dev
ENV W=env EXPANDED=$V
RUN echo $V > /later; echo $USER > /user; echo $W $KEPT $GLOBAL ${HIDDEN-unset} > /others
FROM first
RUN echo $V > /child; echo $GLOBAL > /inherited`},
	probes: []dockerProbe{
		{name: "ARG after ENV", script: "cat /later; echo $EXPANDED", docker: "2 2"},
		{name: "ARG replaces a default variable", script: "cat /user", docker: "dev"},
		{name: "other orders", script: "cat /others", docker: "env env global unset"},
		{name: "ENV in a later stage", script: "cat /child", docker: "1"},
		{name: "ARG in a later stage", script: "cat /inherited", docker: "global"},
		{name: "the image's variables", script: "echo $V ${GLOBAL-unset} ${EMPTY+set}; env | grep ^dotted", docker: "1 unset set dotted.name=dot"},
	},
}, {
	name: "copy",
	context: `mkdir -p tree/sub; echo new > file; touch tree/sub/f; ln -s sub/f tree/link; ln -s /file absolute; chmod 750 tree tree/sub
		touch -d @1000000000.9 file; tar cJf data.txz --owner 7 --group 8 -C tree .
		mkdir -p system/{dev,proc,sys,devel}; ln -s /proc/self/fd system/dev/fd; tar cf system.tar -C system .`,
	dockerfiles: []string{`FROM $BASE AS first
COPY file /dated
RUN mkdir -p /old/sub /unpacked/sub /shared /out && chgrp 50 /shared && chmod 2775 /shared && echo old > /target && ln -s target /link && \
	ln -s /made/here /dangling && echo linked > /out/a && ln /out/a /out/b && chown 7:8 /out/a && chmod 4755 /out/a && mkfifo /out/fifo
FROM first
COPY --chown=5:6 tree /old
COPY file /link
COPY file /shared/
COPY --chmod=750 absolute /dangling/
ADD --chmod=700 data.txz /unpacked
ADD system.tar /
COPY --from=first /out /in`},
	probes: []dockerProbe{
		{name: "the destination exists", script: "owners /old", docker: "/old=0:0,755"},
		{name: "a directory below it exists", script: "cd /old; owners sub sub/f link; readlink link", docker: "sub=5:6,750 sub/f=5:6,644 link=5:6,777 sub/f"},
		{name: "onto a symlink", script: "readlink /link; cat /target", docker: "target new"},
		{name: "into a set-gid directory", script: "owners /shared/file", docker: "/shared/file=0:0,644"},
		{name: "from an absolute symlink to a dangling one", script: "cat /made/here/absolute", docker: "new"},
		{name: "new parents with --chmod", script: "owners /made /made/here", docker: "/made=0:0,750 /made/here=0:0,750", oldDocker: "Docker 20.10 uses 755"},
		{name: "an archive", script: "cd /unpacked; owners sub sub/f", docker: "sub=7:8,750 sub/f=7:8,644"},
		{name: "an archive's top", script: "owners /unpacked", docker: "/unpacked=0:0,755"},
		{name: "an archive with /dev, /proc and /sys", script: "owners /devel", docker: "/devel=0:0,755"},
		{name: "hard links of a stage", script: "stat -c %h /in/a; owners /in/b; cat /in/b", docker: "2 /in/b=7:8,4755 linked"},
		{name: "a FIFO", script: "names /in", docker: "a b fifo", skerry: "a b", oldDocker: "Docker 20.10 leaves it out too"},
		{name: "the modification time", script: "stat -c %Y /dated", docker: "1000000000"},
	},
}, {
	name: "workdir",
	dockerfiles: []string{`FROM $BASE
WORKDIR /removed
RUN rmdir /removed
USER 1234
RUN echo $PWD $(id -u):$(id -g) > /tmp/seen
WORKDIR /new
WORKDIR below
VOLUME /volume`},
	probes: []dockerProbe{
		{name: "a removed directory", script: "cat /tmp/seen", docker: "/removed 1234:0"},
		{name: "its owner", script: "owners /removed", docker: "/removed=1234:0,755", skerry: "/removed=0:0,755"},
		{name: "a new directory", script: "owners /new $PWD", docker: "/new=1234:1234,755 /new/below=1234:1234,755"},
		{name: "VOLUME", script: "test -d /volume; echo $?", docker: "0", skerry: "1"},
	},
}, {
	name:      "flags",
	oldDocker: "Docker 20.10 lacks these flags",
	context:   "mkdir -p src/{a,b/c,d}; echo 1 > src/a/x.txt; echo 2 > src/b/c/y.txt; touch src/{a,d}/z.md; tar cf data.tar src",
	dockerfiles: []string{`FROM $BASE AS first
COPY --exclude=**/*.md --exclude=b --chmod=go=,g+X src /excluded
COPY --parents src/./**/*.txt src/d/z.md /parents/
FROM first
COPY --from=first --parents /parents/./b/c /again/
ADD --unpack=false --chown=missing:50 data.tar /
COPY src/a/x.txt src/b/c/y.txt /last`},
	probes: []dockerProbe{
		{name: "--exclude", script: "names /excluded", docker: "a a/x.txt d"},
		{name: "a symbolic mode", script: "cd /excluded; owners . a a/x.txt", docker: ".=0:0,755 a=0:0,710 a/x.txt=0:0,600"},
		{name: "--parents", script: "names /parents", docker: "a a/x.txt b b/c b/c/y.txt src src/d src/d/z.md"},
		{name: "--parents with --from", script: "names /again", docker: "b b/c b/c/y.txt"},
		{name: "--unpack and an unknown owner", script: "owners /data.tar", docker: "/data.tar=0:50,644"},
		{name: "several sources for one file", script: "cat /last", docker: "2"},
	},
}, {
	name:       "syntax",
	oldDocker:  "Docker 20.10 lacks heredocs and TARGETSTAGE",
	buildFlags: "--build-arg TARGETVARIANT=v9",
	dockerfiles: []string{"# escape=`" + `
ARG VARIANT=$TARGETVARIANT
FROM $BASE AS same
FROM same AS same
SHELL ["env", "WRAPPED=wrapped", "sh", "-c"]
ONBUILD RUN <<END
#!/bin/bash
echo $WRAPPED $BASH > /script
END
FROM same AS last
ARG TARGETSTAGE VARIANT
COPY <<END /note
$TARGETSTAGE $VARIANT \$VARIANT
END`},
	probes: []dockerProbe{
		{name: "a stage's trigger runs a script through SHELL", script: "cat /script", docker: "wrapped /bin/bash"},
		{name: "predefined arguments in a heredoc", script: "cat /note", docker: "last v9 $VARIANT"},
	},
}}

func TestDockerfilesFollowBuildKit(t *testing.T) {
	t.Parallel()
	u := devtest.NewImageUser(t)
	u.Shell("skerry image load --name bash:1 " + imagetest.Bash(t).ArchiveFile(t, ""))
	for _, c := range dockerfileCases {
		t.Run(c.name, func(t *testing.T) {
			results := c.results(c.prepare(t, u), c.skerry(), "bash:1")
			for i, p := range c.probes {
				p.checkSkerry(t, results[i])
			}
		})
	}
}

func TestSnapshotsAndTagsKeepShellAndTriggers(t *testing.T) {
	t.Parallel()
	u := devtest.NewImageUser(t)
	u.Dockerfile(`FROM busybox:1
SHELL ["env", "CODE=7", "sh", "-c"]
ONBUILD RUN exit $CODE`)
	u.Expect(`skerry instance snapshot $(skerry instance start --image $(skerry image build .)) --name snapshot:1
		skerry image tag snapshot:1 tagged:1
		echo FROM tagged:1 > Dockerfile; fails skerry image build .`,
		`Dockerfile:1: the base image's ONBUILD "RUN exit $CODE": the command exited with code 7`)
}

func TestImageBuildRefusesWhatItCannotDo(t *testing.T) {
	t.Parallel()
	devtest.NewImageUser(t).Expect(`refused() { printf 'FROM busybox:1 AS a\n%b\n' "$1" > Dockerfile; fails skerry image build .; }
		touch f; ln -s loop loop; tar c f | xz --x86 --lzma2=preset=0 > code.txz
		refused 'ONBUILD RUN --mount=type=ssh ls\nFROM a'; refused 'COPY --parents a/b /'; refused 'COPY --chmod=17777 f /'
		refused 'COPY loop /'; refused 'ADD code.txz /'; refused 'COPY --chown=4000000000 f /'`,
		"Dockerfile:3: the base image's ONBUILD", "RUN --mount is not supported", "a/b: no such file", `"17777" is not a mode`,
		"too many levels", "cannot read this xz file", "the id 4000000000 is outside")
}

func TestImageBuildIgnoresTheStepsOfTheFirstCacheVersion(t *testing.T) {
	t.Parallel()
	u := devtest.NewImageUser(t)
	u.Dockerfile("FROM busybox:1\nRUN exit 7")
	const inputs = `["%s",null,"",["PATH=/usr/local/bin:/usr/bin:/bin","IMAGE=busybox"],["run",["/bin/sh","-c","exit 7"],"",false,"","/"]]`
	u.Expect(`id=$(skerry image list busybox:1 --json | grep -oE 'sha256:[0-9a-f]{64}')
		skerry image tag $id build-cache:$(printf '`+inputs+`' $id | sha256sum | cut -c-40)
		fails skerry image build .`, "exited with code 7")
}
