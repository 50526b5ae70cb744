"""Archives and bind mounts, through Docker's SDK."""

import io
import os
import subprocess
import tarfile
import tempfile
import unittest

import docker
from docker.models.containers import Container

client = docker.from_env(timeout=300)
TOP = os.getcwd()


def here(script: str) -> str:
    return " ".join(subprocess.check_output(["sh", "-ec", script], text=True).split())


def inside(box: Container, script: str) -> str:
    code, output = box.exec_run(["sh", "-ec", script])
    assert code == 0, output
    return " ".join(output.decode().split())


def tar(arguments: str) -> bytes:
    return subprocess.check_output(["tar", "-c", "--owner=7", "--group=8", *arguments.split()])


class Files(unittest.TestCase):
    def setUp(self) -> None:
        os.chdir(tempfile.mkdtemp(dir=TOP))
        os.umask(0o022)
        os.mkdir("d")

    def start(self, *mounts: str, user: str = "") -> Container:
        volumes = [mount.replace("./", os.getcwd() + "/") for mount in mounts]
        box = client.containers.run(os.environ["IMAGE"], "sleep 1000", volumes=volumes, user=user, detach=True)
        self.addCleanup(box.remove, force=True)
        return box

    def test_download(self) -> None:
        box = self.start()
        inside(box, "mkdir d; echo x >d/a; ln d/a d/b; ln -s d link; ln -s link/none broken")
        for path, names, target in [
            ("d", "d d/a d/b=d/a", ""),
            ("/d/.", ". ./a ./b=./a", ""),
            ("link", "link=d", "/d"),
            ("link/", "link link/a link/b=link/a", ""),
            ("broken", "broken=link/none", "/d/none"),
            ("../link/a", "a", ""),
        ]:
            stream, stat = box.get_archive(path)
            with tarfile.open(fileobj=io.BytesIO(b"".join(stream))) as archive:
                self.assertEqual((" ".join(f"{m.name}={m.linkname}".rstrip("=") for m in archive), stat["linkTarget"]), (names, target))
        for path in ("d", "d/a"):
            inside(box, "truncate -s 2G d/a")
            stream, _ = box.get_archive(path)
            inside(box, ": >d/a")
            with self.assertRaises(OSError):
                b"".join(stream)

    def test_upload(self) -> None:
        box = self.start(user="app")
        here("seq 9999 >d/a; mkdir a")

        def put(query: str, data: bytes) -> str:
            response = client.api.put(f"{client.api.base_url}/containers/{box.id}/archive?path={query}", data=data)
            return f"{response.status_code} {response.text}"

        for query, arguments, want in [("", "-zC d .", "7:8:-"), ("&copyUIDGID=1", "-JC d a", "1000:1000:-"), ("", "a", "7:8:d"), ("", "-C d a", "7:8:-")]:
            self.assertEqual(put("tmp" + query, tar(arguments)), "200 ")
            self.assertRegex(inside(box, "stat -c %u:%g:%A /tmp /tmp/a"), "^0:0:drwxrwxrwt " + want)
        self.assertIn("cannot overwrite non-directory", put("/tmp&noOverwriteDirNonDir=1", tar("a")))
        self.assertRegex(put("/tmp/a", tar("a")), "400 .*not a directory")
        self.assertRegex(put("/none", tar("a")), "404 .*Could not find")
        self.assertIn("unexpected EOF", put("/tmp", tar("d")[:9000]))

    def test_changes_go_both_ways(self) -> None:
        here("mkdir -p d/dir/sub; for f in file gone mode same dir/sub/x; do echo $f >d/$f; done; touch -r d/gone d/mode; ln -s file d/link")
        box, untouched = self.start("./d:/d", user="app"), os.stat("d/same")
        listing = "find d | sort | xargs stat -c '%n %A'; find d -type f | sort | xargs cat; readlink d/link"
        inside(box, "cd d; mv gone mode; rm -r dir file; mkdir file; seq 20 >dir; ln -sfn /none link; for i in $(cat dir); do echo $i >file/$i; done")
        inside(box, "chmod 750 d/dir d/file")
        self.assertEqual(here("cat d/mode d/file/20"), "gone 20")
        self.assertEqual(here(listing), inside(box, listing))
        here("cd d; rm -r dir file; mkdir dir; echo y >dir/y; echo z >file; chmod 700 mode; ln -sfn dir link")
        self.assertEqual(here(listing), inside(box, listing))
        self.assertEqual(os.stat("d/same").st_ctime_ns, untouched.st_ctime_ns)

    def test_both_sides_change(self) -> None:
        here("mkdir d/dir; for f in both removed touched dir/old; do echo old >d/$f; done")
        box, other = self.start("./d:/d"), self.start("./d:/d")
        script = "cd d; echo first >both; rm -r removed dir; touch touched; echo; read line"
        stream = box.exec_run(["sh", "-c", script], stdin=True, socket=True).output
        stream.read(1)
        here("cd d; for f in both removed touched dir/new; do echo second >$f; done")
        os.write(stream.fileno(), b"\n")
        self.assertIn(b"conflict", stream.read())
        self.assertEqual(here("cd d; cat both dir/old; mv both both.mine"), "second old")
        show, want = "cd d; cat both both.mine removed touched*; ls dir", "first second second second new"
        self.assertEqual([inside(box, show), inside(other, show), here(show)], [want] * 3)

    def test_nested_mounts(self) -> None:
        here("mkdir d/in inner; echo hidden >d/in/x; echo 1 >one; echo 2 >fixed")
        inside(self.start("kept:/v"), "echo volume >/v/x")
        box = self.start("./d:/home", "./inner:/home/in", "./one:/home/one", "./fixed:/fixed:ro", "kept:/home/deep/v")
        self.assertEqual(inside(box, "cd home; echo * in/*; cat deep/v/x /fixed; for f in in/x one; do echo 3 >>$f; done"), "deep in one in/* volume 2")
        self.assertIn("Read-only", inside(box, "! touch /fixed"))
        self.assertEqual(here("find d -type f -size +0; cat d/in/x inner/x one fixed"), "d/in/x hidden 3 1 3 2")

    def test_nothing_leaves_the_directory(self) -> None:
        here("mkdir outside d/sub d/second; ln -s ../outside d/link; echo kept >outside/x; touch d/sub/x")
        box = self.start("./d:/d", "./d/second:/second")
        inside(box, "cd d; rm -r link sub second; mkdir link; echo new >link/x; chmod 6755 link/x; mkfifo pipe; ln -s ../outside sub; ln -s ../outside second")
        inside(box, "! touch /second/x")
        self.assertEqual(here("cat outside/*; ls d; stat -c %a d/link/x"), "kept link second sub 755")
        code, output = box.exec_run("truncate -s 17G /d/huge")
        self.assertEqual((code != 0, b"16 GiB" in output, os.path.exists("d/huge")), (True, True, False))
        inside(box, "rm /d/huge; ! mv /d /moved")
        self.assertEqual([here("cat d/link/x"), inside(box, "cat d/link/x")], ["new"] * 2)

    def test_exec_that_outlives_the_container(self) -> None:
        box = self.start("./d:/d")
        stream = box.exec_run(["sh", "-c", "echo last >/d/x; echo; sleep 1000"], stream=True).output
        next(stream)
        box.kill()
        self.assertNotIn(b"bind mount", b"".join(stream))
        self.assertEqual(here("cat d/x"), "last")

    def test_restart_and_end(self) -> None:
        for target in ("/tmp", "/run"):
            here("echo 0 >d/log; echo kept >d/kept")
            box = client.containers.create(os.environ["IMAGE"], ["sh", "-c", f"echo 1 >>{target}/log"], volumes=[f"{os.getcwd()}/d:{target}"])
            for want in ("kept 0 1", "kept 0 1 1"):
                box.start()
                box.wait()
                self.assertEqual(here("cat d/*"), want)


unittest.main(warnings="ignore")
