package e2b

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"mime/multipart"
	"net/http"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
)

const e2bFilesystem = "POST /filesystem.Filesystem/"

// fileForm returns a body in which each file contains its name, and its content type.
func fileForm(names ...string) (body, kind string) {
	var b strings.Builder
	form := multipart.NewWriter(&b)
	for _, name := range names {
		part, _ := form.CreateFormFile("file", name)
		_, _ = part.Write([]byte(name))
	}
	_ = form.Close()
	return b.String(), form.FormDataContentType()
}

func TestE2BFiles(t *testing.T) {
	t.Parallel()
	a := devtest.NewE2B(t, "{}", "")
	a.Load("box", imagetest.Bash(t))
	s := create(a, `{"templateID":"box"}`)
	t.Run("content", func(t *testing.T) { s := s; s.T = t; checkE2BContent(t, s) })
	t.Run("entries", func(t *testing.T) { s := s; s.T = t; checkE2BEntries(t, s) })
	t.Run("watch", func(t *testing.T) { s := s; s.T = t; checkE2BWatch(t, s) })

	bare := create(a, `{"templateID":"base"}`)
	bare.envd(http.StatusOK, "POST /files?username=user&path=/home/user/f", "x", "Content-Type", "application/octet-stream")
	bare.envd(http.StatusOK, e2bFilesystem+"Move", `{"source":"/home/user/f","destination":"g"}`)
	bare.prints("cat /home/user/g", "x")
}

func TestE2BUploadToAFullRunner(t *testing.T) {
	t.Parallel()
	a := devtest.NewE2B(t, "{}", "")
	s := create(a, `{"templateID":"base"}`)
	a.D.Stop()
	devtest.WriteFile(t, a.D.Args[slices.Index(a.D.Args, "--runner-config")+1], "store: {min_free_inodes: 1000000000000}")
	a.D.Start()
	s.envd(http.StatusInsufficientStorage, "POST /files?path=f", "x", "Content-Type", "application/octet-stream")
	s.envd(http.StatusOK, e2bFilesystem+"Remove", `{"path":"f"}`)
}

func checkE2BContent(t *testing.T, s e2bSandbox) {
	const raw = "application/octet-stream"
	form, kind := fileForm("up/a", "/etc/new/b")
	devtest.WantTexts(t, s.envd(http.StatusOK, "POST /files", form, "Content-Type", kind, "X-Metadata-Run", "7"),
		`{"name":"a","type":"file","path":"/home/user/up/a","metadata":{"run":"7"}}`, `"path":"/etc/new/b"`)
	s.prints("cat ~/up/a; echo >>/etc/new/b; sudo id -u", "up/a0\n")

	big := strings.Repeat("0123456789abcdef", 1<<17)
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write([]byte(big))
	_ = w.Close()
	s.envd(http.StatusOK, "POST /files?path=big", packed.String(), "Content-Type", raw, "Content-Encoding", "gzip")
	s.envd(http.StatusBadRequest, "POST /files?path=big", packed.String()[:packed.Len()-100], "Content-Type", raw, "Content-Encoding", "gzip")
	s.envd(http.StatusBadRequest, "POST /files?path=big", form[:strings.LastIndex(form, "up/a")+2], "Content-Type", kind)
	if s.envd(http.StatusOK, "GET /files?path=big", "") != big || s.envd(http.StatusOK, "GET /files?path=big", "", "Accept-Encoding", "gzip, br") != big {
		t.Error("the file has changed")
	}
	if n := len(s.envd(http.StatusOK, "GET /files?path=big", "", "Accept-Encoding", "gzip")); n > len(big)/10 {
		t.Errorf("%d compressed bytes", n)
	}

	twice, kind := fileForm("x", "./x")
	devtest.WantTexts(t, s.envd(http.StatusBadRequest, "POST /files", twice, "Content-Type", kind), "twice")
	devtest.WantTexts(t, s.envd(http.StatusBadRequest, "POST /files?path=x", "", "Content-Type", raw, "Content-Encoding", "br"), "Content-Encoding")
	s.envd(http.StatusInsufficientStorage, "POST /files?path=/dev/full", "x", "Content-Type", raw)
	s.envd(http.StatusUnauthorized, "POST /files?path=x&username=ben", "x", "Content-Type", raw)
	s.envd(http.StatusBadRequest, "GET /files?path=%ff", "")
	s.envd(http.StatusBadRequest, "GET /files?path=/etc", "")
	s.envd(http.StatusNotFound, "GET /files?path=none", "")
}

func checkE2BEntries(t *testing.T, s e2bSandbox) {
	devtest.WantTexts(t, s.envd(http.StatusOK, e2bFilesystem+"MakeDir", `{"path":"d/e"}`), `"path":"/home/user/d/e"`, `"permissions":"drwxr-xr-x"`)
	s.envd(http.StatusConflict, e2bFilesystem+"MakeDir", `{"path":"d"}`)
	s.envd(http.StatusOK, "POST /files?path=f", "four", "Content-Type", "application/octet-stream", "X-Metadata-K", "v")
	devtest.WantTexts(t, s.envd(http.StatusOK, e2bFilesystem+"Move", `{"source":"f","destination":"d/e/f"}`), `"size":"4"`, `"metadata":{"k":"v"}`)
	s.prints("ln -s e/f ~/d/link; ln -s none ~/d/broken", "")
	devtest.WantTexts(t, s.envd(http.StatusOK, e2bFilesystem+"Stat", `{"path":"d/link"}`), `"type":"FILE_TYPE_FILE"`, `"symlinkTarget":"/home/user/d/e/f","isSymlink":true`)
	list := s.envd(http.StatusOK, e2bFilesystem+"ListDir", `{"path":"d","depth":2}`)
	devtest.WantTexts(t, list, `{"name":"broken","path":"/home/user/d/broken"`, `{"name":"f","type":"FILE_TYPE_FILE","path":"/home/user/d/e/f"`)
	s.envd(http.StatusBadRequest, e2bFilesystem+"ListDir", `{"path":"d/link"}`)
	s.envd(http.StatusBadRequest, e2bFilesystem+"Remove", `{}`)
	s.envd(http.StatusOK, e2bFilesystem+"Remove", `{"path":"d"}`)
	s.envd(http.StatusNotFound, e2bFilesystem+"Stat", `{"path":"d"}`)
}

func checkE2BWatch(t *testing.T, s e2bSandbox) {
	watcher := s.envd(http.StatusOK, e2bFilesystem+"CreateWatcher", `{"path":"/tmp","includeEntry":true}`)
	messages := 0
	if err := s.events("/filesystem.Filesystem/WatchDir", `{"path":"/tmp"}`, func(e2bEvent) bool {
		if messages++; messages == 1 {
			s.envd(http.StatusOK, "POST /files?path=/tmp/f", "x", "Content-Type", "application/octet-stream")
		}
		return messages < 4
	}); err != nil || messages != 4 {
		t.Errorf("%d messages: %v", messages, err)
	}
	var got struct {
		Events []struct {
			Name, Type string
			Entry      struct{ Path string }
		}
	}
	err := json.Unmarshal([]byte(s.envd(http.StatusOK, e2bFilesystem+"GetWatcherEvents", watcher)), &got)
	if e := got.Events; len(e) != 3 || e[0].Type != "EVENT_TYPE_CREATE" || e[2].Type != "EVENT_TYPE_WRITE" || e[2].Name != "f" || e[2].Entry.Path != "/tmp/f" {
		t.Errorf("%v, %v", e, err)
	}
	s.envd(http.StatusOK, e2bFilesystem+"RemoveWatcher", watcher)
	s.envd(http.StatusNotFound, e2bFilesystem+"GetWatcherEvents", watcher)
	s.prints(`while grep -qs 'op":"watc[h]' /proc/[0-9]*/cmdline; do sleep 0.01; done`, "") // the stream's watch has ended too
}
