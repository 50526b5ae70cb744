//go:build long

package emulation

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// task uses threads, processes, sockets and compiled modules.
const task = `import concurrent.futures as futures, http.server, multiprocessing, platform, sqlite3, subprocess, sys, threading, unittest, urllib.request
import solution

class Task(unittest.TestCase):
    def test_pools(self):
        with futures.ThreadPoolExecutor(4) as threads, multiprocessing.Pool(2) as processes:
            self.assertEqual(list(threads.map(solution.square, [2, 3])), [4, 9])
            self.assertEqual(processes.map(solution.square, [2, 3]), [4, 9])

    def test_server(self):
        with http.server.HTTPServer(("127.0.0.1", 0), http.server.SimpleHTTPRequestHandler) as server:
            threading.Thread(target=server.handle_request).start()
            self.assertIn(b"square", urllib.request.urlopen(f"http://127.0.0.1:{server.server_port}/solution.py").read())

    def test_others(self):
        self.assertEqual(sqlite3.connect("db").execute("select 6 * 7").fetchone(), (42,))
        self.assertEqual(subprocess.check_output([sys.executable, "-c", "print(1)"]), b"1\n")

print(platform.machine(), flush=True)
unittest.main()
`

func TestAPythonTaskIsBuiltAndSolved(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, imagetest.Emulating(t, "images: {}"))
	m.Load("python", imagetest.ForeignPython(t))
	u := shellOf(m)
	devtest.WriteFile(t, u.Dir+"/task.py", task)
	u.Dockerfile("FROM python\nWORKDIR /app\nCOPY task.py .\nRUN python3 -m venv --without-pip /venv && echo 'def square(n): return n' >solution.py")
	u.Shell("skerry image build -t task .")
	x := m.Start(&skerryv1.InstanceSpec{Image: "task"})
	x.Prints("/venv/bin/python task.py || echo failed", foreign+"failed\n")
	x.Prints("sed -i 's/return n/return n * n/' solution.py; /venv/bin/python task.py && echo passed", foreign+"passed\n")
}
