// Runs the public suite http-cache-tests through the proxy of mainstay-interop, and prints each failure.
//
// Usage: node run.mjs <program> <folder of the suite> <required tests that must pass>

import { execFile, fork, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { promisify } from 'node:util'

const [program, folder, least] = process.argv.slice(2)
const cwd = resolve(folder)
// The suite's repository has its programs in a folder; its release on npm does not.
const engine = existsSync(join(cwd, 'test-engine')) ? join(cwd, 'test-engine') : cwd

const server = fork(join(engine, 'server/server.mjs'), {
  cwd,
  execArgv: ['--require', fileURLToPath(new URL('loopback.cjs', import.meta.url))],
  env: { ...process.env, npm_config_protocol: 'http', npm_config_port: '80', npm_config_pidfile: 'server.pid' },
  stdio: ['ignore', 'ignore', 'inherit', 'ipc']
})
const [port] = await once(server, 'message')
const proxy = spawn(program, ['proxy', `127.0.0.1:${port}`], { stdio: ['pipe', 'pipe', 'inherit'] })
const [address] = await once(createInterface(proxy.stdout), 'line')

const { stdout } = await promisify(execFile)(process.execPath, ['--no-warnings', join(engine, 'cli.mjs')], {
  cwd,
  env: { ...process.env, npm_config_base: `http://${address}`, npm_package_config_id: '' }
})
const results = JSON.parse(stdout)

const { default: suites } = await import(pathToFileURL(join(cwd, 'tests/index.mjs')))
const tests = new Map(suites.flatMap(suite => suite.tests).map(test => [test.id, test]))
const passes = id => results[id] === true && (tests.get(id).depends_on ?? []).every(passes)

const passed = {}
for (const kind of ['optimal', 'required']) {
  const all = [...tests.values()].filter(test => !test.browser_only && (test.kind ?? 'required') === kind)
  const failed = all.filter(test => !passes(test.id))
  for (const { id } of failed) {
    console.log(`  ${id}: ${results[id] === true ? 'depends on a test that fails' : results[id]?.[1]}`)
  }
  passed[kind] = all.length - failed.length
  console.log(`${passed[kind]} of ${all.length} ${kind} tests pass`)
}
process.exit(passed.required >= Number(least) ? 0 : 1)
