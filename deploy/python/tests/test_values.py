"""Where endpoint and token come from, and what messages are in JSON."""

from __future__ import annotations

import copy
import datetime
import json
import os
import pickle
import tempfile
import unittest
import warnings
from unittest import mock

from skerry.context import resolve
from skerry.message import decode, encode
from skerry.messages import Execution, FileInfo, Interactive, RunOptions, TerminalOptions, Verdict


class Context(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.file = os.path.join(folder.name, "context.json")
        environ = mock.patch.dict(os.environ, {"SKERRY_CONTEXT": self.file})
        environ.start()
        self.addCleanup(environ.stop)
        for name in ("SKERRY_ENDPOINT", "SKERRY_TOKEN", "SKERRY_CA_FILE"):
            os.environ.pop(name, None)

    def save(self, text: str) -> None:
        with open(self.file, "w") as f:
            f.write(text)

    def test_an_empty_setting_warns_and_names_the_saved_identity(self) -> None:
        self.save(json.dumps({"endpoint": "http://a:1", "token": "sk_id_secret"}))
        identity = "; acting as token tk_id at http://a:1$"
        for variable in ("SKERRY_TOKEN", "SKERRY_ENDPOINT"):
            with mock.patch.dict(os.environ, {variable: ""}), self.assertWarnsRegex(RuntimeWarning, f"^set but empty: {variable}{identity}"):
                resolve()
        for token in ("", "\n"):
            with self.assertWarnsRegex(RuntimeWarning, f"^set but empty: token{identity}"):
                resolve(token=token)
        with warnings.catch_warnings():
            warnings.simplefilter("error")
            resolve()
            with mock.patch.dict(os.environ, {"SKERRY_TOKEN": ""}):
                resolve(token="mine")

    def test_a_saved_token_goes_to_its_own_endpoint_alone(self) -> None:
        self.save(json.dumps({"endpoint": "http://a:1,http://b:1", "token": "secret"}))
        self.assertEqual((resolve().endpoints, resolve().token), (("http://a:1", "http://b:1"), "secret"))
        self.assertEqual(resolve("http://b:1/").token, "secret")
        self.assertEqual(resolve("http://c:1", "other").token, "other")
        self.assertNotIn("secret", repr(resolve()))
        with self.assertRaisesRegex(ValueError, "no token for http://c:1"):
            resolve("http://c:1")

    def test_a_context_has_the_members_that_a_coordinator_lists(self) -> None:
        with tempfile.TemporaryDirectory() as data:
            members = os.path.join(data, "coordinators.json")
            for keys in ({"members_file": members}, {"ca_file": data + "/tls/identity.pem"}):
                self.save(json.dumps({"endpoint": "https://a:1", "token": "secret", **keys}))
                for text, more in (('["https://a:1", "https://b:1", "http://plain:1"]', ("https://b:1",)), ("[", ()), ("7", ())):
                    with open(members, "w") as f:
                        f.write(text)
                    self.assertEqual(resolve().endpoints, ("https://a:1", *more))
            with open(members, "w") as f:
                f.write('["https://b:1"]')
            for saved, position in (("https://moved:1", 1), ("https://127.0.0.1:1", 0)):
                self.save(json.dumps({"endpoint": saved, "token": "secret", "members_file": members}))
                self.assertEqual(resolve().endpoints.index(saved), position)

    def test_endpoints_and_tokens_as_typed(self) -> None:
        context = resolve("head, head2:9,localhost:9", "\ufefftoken\r\n")
        self.assertEqual(context.endpoints, ("https://head:7420", "https://head2:9", "http://localhost:9"))
        self.assertEqual(context.token, "token")
        self.assertEqual(resolve("127.0.0.1", "token", "ca.pem").endpoints, ("https://127.0.0.1:7420",))

    def test_what_cannot_be_called_is_refused(self) -> None:
        with self.assertRaisesRegex(ValueError, "no endpoint"):
            resolve()
        for endpoint in ("skerry:port", "ftp://a", "http://me@a", "http://a,http://b/path"):
            with self.assertRaisesRegex(ValueError, "^endpoint: "):
                resolve(endpoint, "token")
        with self.assertRaisesRegex(ValueError, "^ca_file: /none has no"):
            resolve("https://a", "token", "/none").tls()
        self.save("{")
        with self.assertRaisesRegex(ValueError, "correct it, or delete it"):
            resolve()


class Messages(unittest.TestCase):
    def test_unset_is_told_from_empty(self) -> None:
        e = decode(Execution, {"id": "ex_1", "agent": "", "verdict": {}, "fieldOfANewerServer": 1})
        self.assertEqual((bool(e.verdict), bool(e.snapshot), e.snapshot.digest), (True, False, ""))
        for same in (copy.deepcopy(e), pickle.loads(pickle.dumps(e))):
            self.assertEqual((same, bool(same.snapshot), bool(same.verdict)), (e, False, True))
        self.assertEqual((Verdict(kind=""), repr(e)), (Verdict(), "Execution(id='ex_1', verdict=Verdict())"))
        for change in (lambda: setattr(e, "id", "ex_2"), lambda: Verdict(code=1)):  # type: ignore[call-arg]
            self.assertRaises((AttributeError, TypeError), change)
        self.assertEqual(encode(RunOptions(interactive=Interactive(terminal=TerminalOptions()))), {"interactive": {"terminal": {}}})

    def test_numbers_bytes_and_times(self) -> None:
        f = decode(FileInfo, {"size": "9007199254740993", "rawPath": "/w==", "mtime": "2026-12-21T01:02:03.123456789Z"})
        self.assertEqual((f.size, f.raw_path), (9007199254740993, b"\xff"))
        self.assertEqual(f.mtime, datetime.datetime(2026, 12, 21, 1, 2, 3, 123456, datetime.timezone.utc))
        self.assertEqual(decode(FileInfo, {"mtime": "2026-12-21T01:02:03Z"}).mtime, datetime.datetime(2026, 12, 21, 1, 2, 3, 0, datetime.timezone.utc))
        self.assertEqual(encode(Verdict(exit_code=0)), {"exitCode": 0})
        self.assertEqual(encode(RunOptions(wait_ms=0, stdin=b"\xff", env={"A": ""})), {"waitMs": 0, "stdin": "/w==", "env": {"A": ""}})
        with self.assertRaisesRegex(ValueError, "time zone"):
            encode(datetime.datetime(2026, 1, 1))


if __name__ == "__main__":
    unittest.main()
