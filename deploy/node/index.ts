// Starts Ottla, a Kafka-compatible broker, for tests. The package contains the broker's binary.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { request } from 'node:http'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { json } from 'node:stream/consumers'

export interface Options {
  /** Keys of `server.properties`. */
  settings?: Record<string, string | number | boolean>
  /** 1, or 2 to 9 for a cluster. */
  nodes?: number
  schemaRegistry?: boolean
  /** Allows faults, and the control of nodes. */
  faults?: boolean
}

/** A fault, and the requests that meet it. The first `skip` of them pass, and the next `times` fail. */
export interface Rule {
  do: 'refuse' | 'lose-response' | 'hold' | 'evict' | 'fence'
  on?: 'produce' | 'fetch' | 'commit' | 'end-transaction'
  topic?: string
  group?: string
  client?: string
  /** For `refuse`: Kafka's name of the error. By default it is one that clients do not retry. */
  error?: string
  skip?: number
  times?: number
}

/** A request that has met a fault. */
export interface Hit {
  node: number
  client: string
  group: string | null
  partitions: { topic: string; partition: number; offset: number | null }[]
}

export interface Fault {
  /** Waits until the fault has fired, and fails after `timeoutMs`, by default 30 s. */
  wait(timeoutMs?: number): Promise<Hit[]>
}

interface RuleState {
  id: number
  summary: string
  fired: number
  hits: Hit[]
}

/** The line that the broker prints when it is ready. */
interface Ready {
  bootstrap_servers: string
  status_page: string | null
  schema_registry?: string
  faults?: string
}

/** The path of the program `ottla` in this package. */
export function binary(): string {
  const names: Record<string, string> = { x64: 'x86_64', arm64: 'aarch64' }
  const platform = `${process.platform}-${names[process.arch] ?? process.arch}`
  const path = join(__dirname, 'bin', platform, 'ottla')
  if (!existsSync(path)) throw new Error(`the package ottla has no binary for ${platform}`)
  return path
}

function hitsOf(rule: RuleState): Hit[] {
  if (!rule.fired) throw new Error(`this fault has not fired: ${rule.summary}`)
  return rule.hits
}

/** A running broker on free ports of this machine. It removes its data when it stops, and it stops with this process. */
export class Broker {
  /** The addresses of all nodes, separated by commas. */
  readonly bootstrapServers: string
  /** The same as a list. */
  readonly brokers: string[]
  readonly statusPage?: string
  readonly schemaRegistry?: string
  /** The value of `OTTLA_FAULTS` for the command `ottla fault`. */
  readonly faultsUrl?: string

  private constructor(ready: Ready, readonly stop: () => Promise<void>) {
    this.bootstrapServers = ready.bootstrap_servers
    this.brokers = ready.bootstrap_servers.split(',')
    this.statusPage = ready.status_page ?? undefined
    this.schemaRegistry = ready.schema_registry?.split(',')[0]
    this.faultsUrl = ready.faults
  }

  static async start({ settings = {}, nodes = 1, schemaRegistry, faults }: Options = {}): Promise<Broker> {
    const words = ['serve', '--ephemeral', '--stop-with-stdin']
    words.push(...Object.entries(settings).map(([key, value]) => `--override=${key}=${value}`))
    if (nodes !== 1) words.push(`--nodes=${nodes}`)
    if (schemaRegistry) words.push('--schema-registry')
    if (faults) words.push('--faults')
    // The variables of the application under test are not meant for the broker.
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(KAFKA_|CLUSTER_ID$)/.test(name)))
    const child = spawn(binary(), words, { env, stdio: ['pipe', 'pipe', 'inherit'] })
    const ended = once(child, 'exit')
    const [line] = await Promise.race([once(createInterface(child.stdout), 'line'), ended])
    if (typeof line !== 'string') throw new Error(`ottla has exited with ${line}; the reason is on standard error`)
    // A broker that nobody stops must not keep the tests from ending.
    for (const handle of [child, child.stdout as Socket]) handle.unref()
    return new Broker(JSON.parse(line), async () => {
      child.ref()
      child.stdin.end()
      await ended
    })
  }

  /** Runs `work` while a fault is in force. Then it releases what the fault holds, and fails if the fault has not fired. */
  async withFault<T>(rule: Rule, work: (fault: Fault) => T | Promise<T>): Promise<T> {
    const path = `rules/${(await this.call<RuleState>('POST', 'rules', rule)).id}`
    const wait = async (timeoutMs = 30_000) => hitsOf(await this.call('GET', `${path}?wait=${Math.round(timeoutMs)}ms`))
    let result: T, removed: RuleState
    try {
      result = await work({ wait })
    } finally {
      removed = await this.call('DELETE', path)
    }
    hitsOf(removed)
    return result
  }

  /** Ends a node at once, as a crash does. Nodes are numbered from 1. */
  async killNode(number = 1): Promise<void> {
    await this.call('POST', `nodes/${number}/kill`)
  }

  /** Stops a node with a controlled shutdown. */
  async stopNode(number = 1): Promise<void> {
    await this.call('POST', `nodes/${number}/stop`)
  }

  /** Starts a node again, with its ports and its data. */
  async startNode(number = 1): Promise<void> {
    await this.call('POST', `nodes/${number}/start`)
  }

  /** Freezes a node. Its connections stay open, but get no answer. */
  async pauseNode(number = 1): Promise<void> {
    await this.call('POST', `nodes/${number}/pause`)
  }

  /** Lets a paused node go on. */
  async resumeNode(number = 1): Promise<void> {
    await this.call('POST', `nodes/${number}/resume`)
  }

  private async call<T>(method: string, path: string, body?: Rule): Promise<T> {
    if (!this.faultsUrl) throw new Error('start the broker with { faults: true }')
    const sent = request(`${this.faultsUrl}/${path}`, { method, agent: false }).end(JSON.stringify(body))
    const [response] = await once(sent, 'response')
    const answer = await json(response)
    if (response.statusCode !== 200) throw new Error((answer as { message: string }).message)
    return answer as T
  }
}
