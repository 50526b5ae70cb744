// Uses the web console in headless Chromium. TestConsoleInABrowser prepares the cluster
// and passes its details as JSON. With CONSOLE_SHOTS set, screenshots go to that directory.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { chromium } from "playwright-core";

const given = JSON.parse(process.argv[2]);
const ui = given.endpoint + "/ui/";
const shots = process.env.CONSOLE_SHOTS;
const browser = await chromium.launch({ executablePath: given.chromium, timeout: 120_000 });
const problems = [];

function skerry(token, ...args) {
  const env = { ...process.env, SKERRY_ENDPOINT: given.endpoint, SKERRY_TOKEN: token };
  return execFileSync(given.skerry, args, { env, encoding: "utf8" });
}

async function newPage() {
  const page = await (await browser.newContext({ viewport: { width: 1366, height: 768 } })).newPage();
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => problems.push(`${page.url()}: ${error}`));
  page.on("console", (m) => /Content Security Policy/.test(m.text()) && problems.push(`${page.url()}: ${m.text()}`));
  page.on("request", (r) => r.url().includes("sk_") && problems.push(`a token is in ${r.url()}`));
  page.on("dialog", (d) => (d.type() === "confirm" || problems.push(`an agent's script ran: ${d.message()}`), d.accept()));
  return page;
}

// signIn uses the keyboard only.
async function signIn(page, token, target = "") {
  await page.goto(ui + target);
  await page.locator("input[name=token]:focus").waitFor();
  await page.keyboard.insertText(token);
  await navigate(page, () => page.keyboard.press("Enter"));
}

async function navigate(page, act) {
  await Promise.all([page.waitForEvent("load"), act()]);
}

const press = (page, role, name) => navigate(page, () => page.getByRole(role, { name, exact: true }).first().click());
const open = (page, name) => press(page, "link", name);

// see checks the page's text, and that the page fits a phone.
async function see(page, name, ...texts) {
  const text = await page.locator("main").innerText();
  for (const wanted of texts) assert.ok(text.includes(wanted), `${name} lacks ${JSON.stringify(wanted)}:\n${text}`);
  assert.equal(await page.locator("main :is(script, iframe, [onerror])").count(), 0, `${name} has an agent's markup`);
  if (shots) await page.screenshot({ path: `${shots}/${name}.png` });
  await page.setViewportSize({ width: 360, height: 740 });
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= 360), `${name} is wider than 360 px`);
  if (shots) await page.screenshot({ path: `${shots}/${name}-360.png` });
  await page.setViewportSize({ width: 1366, height: 768 });
}

async function emptyAndErrorStates() {
  const page = await newPage();
  await signIn(page, "sk_wrong", "files");
  await see(page, "login", "the token is malformed");
  await page.getByLabel("Token").fill(` ${given.newcomer}\n`);
  await press(page, "button", "Sign in");
  await see(page, "empty-files", "no workspace yet");
  for (const [name, text] of [["Executions", "no executions"], ["History", "no workspace yet"], ["Artifacts", "no artifacts"],
    ["Environments", "no environments"], ["Progress", "no evolve runs"], ["Transfers", "no transfers"], ["Usage", "Nothing was used"]]) {
    await open(page, name);
    await see(page, "empty-" + name.toLowerCase(), text);
  }
  assert.equal((await page.goto(ui + "fleet")).status(), 403);
  await see(page, "refused", "may not make this call");
  assert.equal((await page.goto(ui + "executions/" + given.running)).status(), 404);
  await see(page, "not-found", "no such execution");
  await press(page, "button", "Sign out");
  await page.goto(ui + "files");
  await see(page, "signed-out", "Sign in to Skerry");
}

async function files(page) {
  await open(page, "Files");
  await see(page, "files", given.hostile, "evil<U+202E>txt.exe", "results/");
  await open(page, given.hostile);
  await see(page, "hostile-file", "<script>alert(1)</script>");
  await open(page, "Files");
  await open(page, "model.py");
  await see(page, "file", "rate = 0.01");
  await open(page, "diff");
  await see(page, "diff", "-rate = 0.1\n", "+rate = 0.01\n");
  await open(page, "Before");
  await see(page, "old-file", "rate = 0.1\n");
  await open(page, "History");
  await see(page, "history", "execution");
  await open(page, "changes");
  await see(page, "changes", "model.py");
}

async function artifacts(page) {
  await open(page, "Artifacts");
  await see(page, "artifacts", "scores.csv", "loss.svg");
  await open(page, "scores.csv");
  await see(page, "table", "版本");
  assert.deepEqual(await page.locator("table.data tr").nth(1).locator("td").allInnerTexts(), ["<b>v1</b>", "0,91"]);
  for (const name of ["dot.png", "loss.svg"]) {
    await open(page, "Artifacts");
    await open(page, name);
    assert.ok(await page.locator("img.preview").evaluate((img) => img.naturalWidth > 0), `${name} is not shown`);
    await see(page, name);
  }
  for (const name of ["loss.svg", "report.html"]) { // opening the raw bytes only downloads them
    await open(page, "Artifacts");
    await open(page, name);
    const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: "Download" }).click()]);
    assert.equal(download.suggestedFilename(), name);
  }
}

async function liveLog(page) {
  await open(page, "Executions");
  await see(page, "executions", "waits for execution");
  await page.goto(ui + "executions/" + given.running);
  const log = page.getByRole("log");
  await log.filter({ hasText: "epoch 1: 100%" }).waitFor();
  skerry(given.agent, "sh", "--concurrent", "touch next");
  await log.filter({ hasText: "epoch 2: 50%" }).waitFor();
  assert.equal(await log.textContent(), "<script>alert(2)</script>\nepoch 1: 100%\nepoch 2: 50%");
  await see(page, "execution", "running");
}

async function agent() {
  const page = await newPage();
  await signIn(page, given.agent);
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter"); // the skip link
  await page.keyboard.press("Tab");
  assert.equal(await page.evaluate(() => document.activeElement.textContent), "all");
  await files(page);
  await artifacts(page);
  await open(page, "Environments");
  await open(page, "science");
  await see(page, "environment", "revision 2", "Changes from its parent", "alpha");
  await open(page, "Progress");
  await see(page, "progress", "Train <i>the model</i>", "in progress");
  await liveLog(page);
  return page;
}

// readingsFit checks that each device's widest readings stay on one line inside its tile, at any window size.
async function readingsFit(page) {
  for (const width of [1024, 1280, 1920, 1366]) {
    await page.setViewportSize({ width, height: 768 });
    const broken = await page.locator(".devices li").evaluateAll((tiles) => tiles.filter((tile) => {
      const temperature = [...tile.querySelectorAll("small")].find((s) => s.textContent.includes("°C"));
      const meter = tile.querySelector("meter");
      temperature.textContent = "100 °C";
      meter.nextElementSibling.textContent = "100%";
      const box = temperature.getBoundingClientRect();
      return temperature.getClientRects().length > 1 || box.top > meter.getBoundingClientRect().bottom || box.right > tile.getBoundingClientRect().right;
    }).length);
    assert.equal(broken, 0, `readings wrap at ${width} px`);
  }
}

async function access(page) {
  await open(page, "Workspaces");
  await see(page, "workspaces", "Total size", "npu-2", "KiB");
  await open(page, "ada");
  await see(page, "agent", "npu-1", "valid");
  await open(page, "Agents");
  await see(page, "agents", "ada", "newcomer", "other");
  await open(page, "Tokens");
  await see(page, "tokens", "tool policy", "this session");
  await page.getByRole("searchbox").fill("newcomer");
  await press(page, "button", "Filter");
  await press(page, "button", "Revoke");
  await see(page, "token-revoked", "revoked");
  assert.throws(() => skerry(given.newcomer, "token", "show"), /revoked/);
}

async function admin() {
  const page = await newPage();
  await signIn(page, given.admin);
  await see(page, "fleet", "npu-1", "npu-2", "healthy");
  await open(page, "Devices");
  await see(page, "devices", "held", "ada", "°C");
  await readingsFit(page);
  await open(page, "Pools");
  await see(page, "pools", "There are no pools");
  await open(page, "Transfers");
  await see(page, "transfers", "ada", "completed");
  await open(page, "Usage");
  await see(page, "usage", "CPU hours", "agent ada");
  const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: "Download CSV by day" }).click()]);
  assert.match(readFileSync(await download.path(), "utf8"), /^first_day,[^]*,ada,/);
  await access(page);
  await open(page, "Approvals");
  await see(page, "approvals", "rm -r <b>results</b>");
  await press(page, "button", "Approve");
  await see(page, "approved", "Decided by admin");

  await open(page, "Fleet");
  await open(page, "npu-2");
  await page.getByLabel("Reason").first().fill("<i>fan</i>");
  await navigate(page, () => page.keyboard.press("Enter"));
  await see(page, "runner", "cordoned", "<i>fan</i>");
  await page.getByLabel("Deadline", { exact: true }).fill("soon");
  await press(page, "button", "Drain");
  await see(page, "action-failed", "use a duration such as 30m");
  await page.goto(ui + "runners/npu-2");
  await page.getByLabel("Move workspaces").check();
  await press(page, "button", "Drain");
  await see(page, "migration", "of 1 workspaces");
  assert.match(skerry(given.admin, "runner", "list"), /npu-2.*drain/);
  await press(page, "button", "Uncordon");
  assert.doesNotMatch(skerry(given.admin, "runner", "list"), /npu-2.*(drain|cordon)/);

  await open(page, "Queue");
  await see(page, "queue", "execution " + given.running);
  assert.ok(!(await page.content()).includes("epoch"), "an admin sees another agent's command");
  await navigate(page, () => page.getByRole("row", { name: /holds the workspace/ }).getByRole("link").first().click());
  await see(page, "queued", "Waits for", "ada");
  await open(page, "open it");
  await see(page, "queued-running", given.running, "Running for");
  await open(page, "Queue");
  await navigate(page, () => page.getByRole("row", { name: new RegExp("^" + given.running) }).getByRole("button", { name: "Cancel" }).click());
  await page.goto(ui + "runners/npu-1");
  await see(page, "runner-devices", "Load", "joined");
  const instance = skerry(given.agent, "instance", "start", "--label", "task=<script>alert(1)</script>").trim();
  await open(page, "Instances");
  await see(page, "instances", instance, "ada", "running", "task=<script>");
  await press(page, "button", "Stop");
  await see(page, "instances-stopped", "stopped in the console");
  skerry(given.agent, "instance", "snapshot", instance, "--name", "task:ready");
  await press(page, "button", "Delete");
  await see(page, "instances-empty", "There are no instances");
  await open(page, "Images");
  await see(page, "images", "task:ready", "ada");
  await press(page, "button", "Delete");
  await see(page, "images-empty", "There are no images");
  await page.goto(ui + "audit?action=CordonRunner");
  await see(page, "audit", "CordonRunner", "console", "npu-2");
  await page.goto(ui + "audit?action=SignIn");
  await see(page, "audit-sign-ins", "newcomer", "refused");
}

try {
  await emptyAndErrorStates();
  const watching = await agent();
  await admin();
  await watching.locator("dd", { hasText: "cancelled in the console by admin" }).waitFor();
  assert.deepEqual(problems, []);
} finally {
  await browser.close();
}
