// A session of an agent with the official MCP client for TypeScript, as
// session.py has it: session.mjs URL WHEEL, with SKERRY_TOKEN.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { Client } from '@modelcontextprotocol/sdk/client/index.js';
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js';

const [url, wheel] = process.argv.slice(2);
const client = new Client({ name: 'e2e', version: '1' });

// call calls a tool that must succeed and gives its structured result.
async function call(name, args = {}) {
  const result = await client.callTool({ name, arguments: args });
  assert(!result.isError, `${name}: ${JSON.stringify(result.content)}`);
  return result.structuredContent;
}

// ended waits on until a thing has left the states of what goes on.
async function ended(tool, got, state, again) {
  while (['queued', 'running', 'building'].includes(got.state)) {
    got = await call(tool, { wait_ms: 20000, ...again });
    got = got.revision ?? got.transfer ?? got;
  }
  assert.equal(got.state, state, JSON.stringify(got));
  return got;
}

async function tools() {
  const names = (await client.listTools()).tools.map((tool) => tool.name);
  for (const name of ['run_shell', 'workspace_transfer', 'environment_create', 'run_npu_job', 'timer_create']) assert(names.includes(name), name);
}

async function logsAndCancel() {
  let run = await call('run_shell', { command: 'echo begun; sleep 300', wait_ms: 100, runner_id: 'one' });
  while (run.state === 'queued') {
    run = await call('execution_status', { execution_id: run.id, wait_ms: 100 });
  }
  assert.equal(run.state, 'running');
  let [text, cursor] = ['', 0];
  while (text !== 'begun\n') {
    const page = await call('execution_logs', { execution_id: run.id, cursor });
    [text, cursor] = [text + page.text, page.nextCursor];
  }
  const page = await call('execution_logs', { execution_id: run.id, cursor });
  assert.equal(page.text, '');
  assert.equal((await call('execution_cancel', { execution_id: run.id })).state, 'cancelled');
}

async function files() {
  await call('write_file', { path: 'src/a.py', content: "print('one')\n" });
  await call('edit_file', { path: 'src/a.py', old_string: 'one', new_string: 'two' });
  assert.equal((await call('read_file', { path: 'src/a.py' })).text, "print('two')\n");
  const refused = await client.callTool({ name: 'read_file', arguments: { path: '../x' } });
  assert.equal(refused.structuredContent.error.reason, 'PATH_OUTSIDE_WORKSPACE');
}

async function transfer() {
  await call('run_shell', { command: 'true', runner_id: 'two' });
  const { workspaces } = await call('workspace_transfer', { operation: 'workspaces' });
  const at = Object.fromEntries(workspaces.map((w) => [w.runner, w.id]));
  const answer = await call('workspace_transfer', { operation: 'start', source: at.one, target: at.two, mappings: [{ source: 'src', target: 'from-one' }] });
  const begun = answer.transfer ?? answer;
  await ended('workspace_transfer', begun, 'completed', { operation: 'status', transfer_id: begun.id });
  assert.match((await call('run_shell', { command: 'cat from-one/a.py', runner_id: 'two' })).stdout.text, /two/);
}

async function environment() {
  const name = basename(wheel);
  await call('run_shell', { command: `base64 -d >${name} <<<${readFileSync(wheel, 'base64')}` });
  const made = await call('environment_create', { name: 'science', language: 'python', manager: 'uv', runner_id: 'one' });
  await ended('environment_history', made.revision, 'ready', { revision_id: made.revision.id });
  const id = made.environment.id;
  const more = await call('environment_install', { environmentId: id, packages: [`./${name}`] });
  await ended('environment_history', more.revision, 'ready', { revision_id: more.revision.id });
  const run = await call('run_shell', { command: "python -c 'import alpha; print(alpha.VALUE)'", environment_id: id });
  assert.equal(run.stdout.text, '1.0\n');
}

async function npuJob() {
  assert.match(JSON.stringify(await call('run_npu_job', { operation: 'list_workloads' })), /npu\.smoke_test/);
  const job = await call('run_npu_job', { operation: 'submit', workload_id: 'npu.smoke_test' });
  await ended('run_npu_job', job, 'succeeded', { operation: 'status', job_id: job.id });
  assert((await call('run_npu_job', { operation: 'logs', job_id: job.id })).text);
}

async function artifacts() {
  for (const content of ['one\n', 'two\n']) {
    await call('write_file', { path: 'result.txt', content, if_exists: 'overwrite' });
    await call('declare_artifact', { path: 'result.txt', name: 'result in TypeScript' });
  }
  assert.equal((await call('read_artifact', { name: 'result in TypeScript' })).text, 'two\n');
  assert.match(JSON.stringify(await call('list_artifacts')), /result in TypeScript/);
  await call('copy_artifact', { name: 'result in TypeScript', version: 1, path: 'first.txt' });
  assert.equal((await call('read_file', { path: 'first.txt' })).text, 'one\n');
}

async function resources() {
  const told = [];
  const asked = { name: 'run_shell', arguments: { command: 'echo begun; sleep 2; echo >made.txt ended' } };
  const result = await client.callTool(asked, undefined, { onprogress: ({ message }) => told.push(message) });
  assert.match(told.at(-1), /begun/);
  const { uri } = result.content.find(({ type }) => type === 'resource_link');
  assert.equal((await client.readResource({ uri })).contents[0].text, 'ended\n');
}

async function timers() {
  const timer = await call('timer_create', { after_ms: 3600000, message: 'look again' });
  assert.match(JSON.stringify(await call('timer_list')), /look again/);
  await call('timer_cancel', { timer_id: timer.id });
  assert.doesNotMatch(JSON.stringify(await call('timer_list')), /look again/);
}

await client.connect(new StreamableHTTPClientTransport(new URL(url), { requestInit: { headers: { Authorization: `Bearer ${process.env.SKERRY_TOKEN}` } } }));
for (const step of [tools, logsAndCancel, files, transfer, environment, npuJob, artifacts, resources, timers]) {
  const begun = performance.now();
  await step();
  console.log(`${step.name}: ${((performance.now() - begun) / 1000).toFixed(1)} s`);
}
await client.close();
