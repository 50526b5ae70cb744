package builds

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test quick
func TestImageBuild(t *testing.T) {
	t.Parallel()
	u := devtest.NewImageUser(t)
	u.Dockerfile(`ARG BASE=busybox:1
FROM $BASE AS tools
ARG WORD=default
RUN <<END
#!/bin/sh -e
mkdir /out; echo $WORD > /out/word; chown app /out/word
END
FROM busybox:1 AS unused
RUN false
FROM $BASE
ENV PATH=/app/bin:$PATH A="b c"
USER app
WORKDIR /app
COPY --chown=app:staff --chmod=750 src/*.sh bin/
COPY src lib
COPY <<END /etc/note
"$A"
END
ADD data.tgz /data
COPY --from=tools /out/w* .
RUN ["sh", "-c", "hello.sh > said"]
EXPOSE 80
LABEL a=b
CMD hello.sh
FROM scratch AS bare
COPY --from=2 /app/said /
`)
	u.Expect(`mkdir -p src/sub; echo 'echo hello $A' > src/hello.sh; touch src/sub/kept src/x.log; echo '**/*.log' > .dockerignore; tar czf data.tgz --owner 7 --group 8 -C src sub
		sed '/AS bare/,$d' Dockerfile > Short
		skerry image build -f Short -t built:1 --build-arg WORD=given . 2>&1 | grep -c unused || true
		id=$(skerry instance start --image built:1)
		skerry sh --instance $id 'echo $USER $PWD ${WORD-unset}; cat said word /etc/note; find lib | sort; stat -c "%n %u:%g %a" . bin bin/hello.sh lib word /data/sub/kept'
		skerry image list built:1 --json; skerry image list | wc -l
		skerry instance ls $(skerry instance start --image $(skerry image build --build-arg WORD=given .)):/said`,
		"0\napp /app unset\nhello b c\ngiven\n\"b c\"\nlib\nlib/hello.sh\nlib/sub\nlib/sub/kept\n",
		". 1000:1000 755\nbin 1000:50 750\nbin/hello.sh 1000:50 750\nlib 0:0 755\nword 1000:0 644\n/data/sub/kept 7:8 644\n", `"cmd":["/bin/sh",`, `"labels":{"a":`, "\n3\n", "/said")
}

func TestImageBuildWithoutNetwork(t *testing.T) {
	t.Parallel()
	u := devtest.NewImageUser(t)
	u.Dockerfile("FROM busybox:1\nARG SAID\nRUN echo $SAID >&2; exit 100\n")
	u.Expect(`fails skerry image build --build-arg SAID=typo .; fails skerry image build --build-arg 'SAID=connect (111: Connection refused)' .`,
		"code 100", ")\n125 ", "code 100", "the step had no network; name a network policy with --network\n")
}

func TestImageBuildCache(t *testing.T) {
	t.Parallel()
	u := devtest.NewImageUser(t)
	u.Dockerfile("FROM busybox:1\nRUN printf ran-1\nCOPY f /\nARG A\nRUN echo ran-2; test \"$A\" != bad\n")
	u.Expect(`ran() { echo "$(skerry image build "$@" . 2>&1 | grep -x 'ran-.' | xargs)."; }
		echo 1 > f; ran; touch -d yesterday f; ran; echo 2 > f; ran; ran --build-arg A=1; ran --no-cache; ran
		fails skerry image build --build-arg A=bad .
		rm f; fails skerry image build .
		skerry instance list | wc -l`,
		"ran-1 ran-2.\n.\nran-2.\nran-2.\nran-1 ran-2.\n.\n125 skerry: Dockerfile:5: the command exited with code 1", "125 skerry: Dockerfile:3: f: no such file", "\n1\n")
}
