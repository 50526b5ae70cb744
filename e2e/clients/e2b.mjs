// A journey through the listener with E2B's JavaScript SDK.
import assert from "node:assert/strict";
import { CommandExitError, Sandbox, Template } from "e2b";

await Template.build(Template().fromImage("box:1").runCmd("echo built >/built", { user: "root" }), "journey-js");
const box = await Sandbox.create("journey-js", { timeoutMs: 120_000, metadata: { run: "c d" } });
try {
  assert.equal((await box.commands.run("cat /built; sudo whoami")).stdout, "built\nroot\n");
  await assert.rejects(box.commands.run("exit 3"), (e) => e instanceof CommandExitError && e.exitCode === 3);

  await box.files.makeDir("data");
  let seen;
  const written = new Promise((resolve) => (seen = resolve));
  const watch = await box.files.watchDir("data", (event) => event.name === "a.txt" && seen());
  await box.files.write([{ path: "data/a.txt", data: "text" }, { path: "data/b.bin", data: new Uint8Array([0, 255]).buffer }]);
  await written;
  await watch.stop();
  assert.deepEqual([...(await box.files.read("data/b.bin", { format: "bytes" }))], [0, 255]);
  assert.equal(await (await fetch(await box.downloadUrl("data/a.txt"))).text(), "text");

  const server = await box.commands.run("sleep 600", { background: true });
  await server.disconnect();
  await box.pause();
  assert.equal(await box.isRunning(), false);
  const again = await Sandbox.connect(box.sandboxId);
  assert.deepEqual((await again.commands.list()).map((p) => p.pid), [server.pid]);
  assert.equal(await again.commands.kill(server.pid), true);
  const found = await Sandbox.list({ query: { metadata: { run: "c d" } } }).nextItems();
  assert.deepEqual(found.map((s) => s.sandboxId), [box.sandboxId]);
} finally {
  await box.kill();
}
assert.equal(await box.isRunning(), false);
