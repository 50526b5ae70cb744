package rtest

import (
	"os"
	"strings"
	"testing"
)

// CondaFiles returns the files of a conda package of the host's R. Like conda-forge's,
// it has its home in the prefix, and a compiler there that needs activation.
func CondaFiles(t testing.TB) map[string]string {
	t.Helper()
	script, err := os.ReadFile(Program)
	if err != nil {
		t.Fatal(err)
	}
	return map[string]string{
		"bin/R":                       strings.Replace(string(script), "R_HOME_DIR=/usr/lib/R\n", "R_HOME_DIR=/opt/env/lib/R\n", 1),
		"bin/conda-cc":                "#!/bin/sh\nexec \"${COMPILER:?not activated}\" \"$@\"\n",
		"etc/conda/activate.d/gcc.sh": "export COMPILER=gcc\n",
		"bin/.r-base-post-link.sh": `#!/bin/sh
set -e
mkdir -p "$PREFIX/lib/R/library" && cd "$PREFIX/lib/R"
rm -rf bin etc && mkdir bin etc
ln -sf /usr/lib/R/lib /usr/lib/R/modules .
ln -sf /usr/lib/R/library/* library
ln -s /usr/lib/R/bin/* bin && ln -sf /opt/env/bin/R bin/R
cp /usr/lib/R/etc/Renviron /usr/lib/R/etc/ldpaths /usr/lib/R/etc/repositories etc
sed 's/^CC = .*/CC = conda-cc/' /usr/lib/R/etc/Makeconf >etc/Makeconf
`}
}
