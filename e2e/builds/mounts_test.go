package builds

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestImageBuildBindsAndSecrets(t *testing.T) {
	t.Parallel()
	u := devtest.NewImageUser(t)
	u.Dockerfile(`FROM busybox:1 AS tools
RUN mkdir /out /covered; echo tool > /out/t; chown app /out; echo old > /covered/old; echo kept > /kept; chmod 640 /kept
FROM tools
WORKDIR /app
ARG DIR=src
RUN --mount=source=$DIR,target=. --mount=from=tools,source=/out,target=/new/out,rw --mount=source=src/f,target=/kept \
    --mount=type=tmpfs,target=/covered --mount=from=busybox:1,target=/whole --mount=from=tools,source=out/t,target=/bin/t \
    ! touch x && touch /new/out/x /new/own && echo saw $(ls -A) $(cat f /kept /new/out/t /bin/t; ls -A /covered; stat -c %u /new/out; ls /whole/etc/passwd; hostname)
USER app
RUN --mount=type=secret,id=a,uid=1000 --mount=type=secret,id=b,env=B --mount=type=secret,id=absent --mount=type=secret,id=a,target=/kept,required \
    ! cat /kept && echo saw $(ls /run/secrets; wc -c < /run/secrets/a; stat -Lc %a /kept) ${#B}
`)
	u.Expect(`mkdir src; echo bound > src/f; touch src/x.log; echo '**/*.log' > .dockerignore; echo hunter2 > key; export b=hunter22
		saw() { skerry image build -t m --secret id=a,src=key --secret id=b . > log 2>&1 || cat log; echo "$(grep '^saw\|hunter' log | xargs)."; }
		saw; echo other > key; b=other saw
		skerry sh --user root --instance $(skerry instance start --image m) 'cat /kept; stat -c %a /kept; find /app /new /covered /whole /bin/t /run/secrets /.skerry-* 2>/dev/null; echo ${B-unset}' | xargs
		fails skerry image build .
		{ skerry image list --all --json; skerry exec list --json; } | grep -c hunter || true
		echo changed > src/f; saw`,
		"saw f bound bound tool tool 1000 /whole/etc/passwd skerry saw a 8 400 8.\n.\nkept 640 /app /new /new/own /covered /covered/old unset\n",
		"Dockerfile:10: secret a: not found", "\n0\nsaw f changed changed")
	u.Dockerfile("FROM busybox:1\nRUN --mount=source=key,target=/d/key mv /d /e\n")
	u.Expect(`fails skerry image build .; skerry instance list | wc -l`, "moved or removed the mounted file", "\n2\n")
}

func TestImageBuildCacheMounts(t *testing.T) {
	t.Parallel()
	u := devtest.NewImageUser(t)
	u.Dockerfile(`FROM busybox:1
USER app
ARG N
RUN --mount=type=cache,target=/c/d,uid=1000,mode=700,sharing=locked --mount=type=secret,id=key,target=/c/d/key,mode=444 \
    echo $N >> /c/d/n; echo saw $(cat /c/d/n /c/d/key; stat -c %a /c/d); [ $N != slow ] || sleep 600
`)
	u.Expect(`saw() { skerry image build -t c --build-arg N="$@" . > log 2>&1 || cat log; grep ^saw log; }
		key='k ' saw 1 --secret id=key; saw 2
		skerry image build --build-arg N=slow . > slow 2>&1 &
		until grep -s ^saw slow; do kill -0 $!; sleep 0.1; done
		saw 3; kill $!; wait
		saw 4 --no-cache
		skerry sh --instance $(skerry instance start --image c) 'test -e /c || echo clean'`,
		"saw 1 k 700\nsaw 1 2 700\nsaw 1 2 slow 700\nsaw 3 700\nsaw 4 700\nclean\n")
}
