import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';

const TIMEOUT_MS = 120_000;

export type Capability = 'mqtt' | 'inbox' | 'wake' | 'decryption' | 'fcm' | 'apns';

type Callbacks = Record<string, (params: never) => unknown>;

interface Message {
  id: number;
  method?: string;
  params?: unknown;
  result?: unknown;
  error?: string;
}

/** One process of the command in DRIVER. README.md describes the protocol. */
export class Driver {
  private readonly child: ChildProcessWithoutNullStreams;
  private readonly closed: Promise<Message>;
  private readonly waiting = new Map<number, (response: Message) => void>();
  private lastId = 0;

  constructor(
    private readonly callbacks: Callbacks,
    private readonly log: (line: string) => void,
    command: string = process.env.DRIVER!,
  ) {
    // In its own process group, so that `kill` also reaches what the shell has started.
    this.child = spawn(command, { shell: true, detached: true, cwd: join(import.meta.dirname, '../..') });
    let stderr = '';
    this.closed = once(this.child, 'close').then(() => ({ id: 0, error: `the driver has exited\n${stderr}` }));
    this.child.stdin.on('error', (error) => log(String(error)));
    createInterface(this.child.stdout).on('line', (line) => void this.receive(line));
    createInterface(this.child.stderr).on('line', (line) => {
      stderr += `${line}\n`;
      log(line);
    });
  }

  async open(store: string): Promise<Capability[]> {
    return (await this.call<{ capabilities: Capability[] }>('open', { store })).capabilities;
  }

  async call<T>(method: string, params: object = {}): Promise<T> {
    const id = ++this.lastId;
    const response = new Promise<Message>((resolve) => {
      this.waiting.set(id, resolve);
      setTimeout(resolve, TIMEOUT_MS, { id, error: 'the driver does not respond' }).unref();
    });
    this.log(`> ${id} ${method}`);
    this.write({ id, method, params });
    const { result, error } = await Promise.race([response, this.closed]);
    this.waiting.delete(id);
    if (error !== undefined) throw new Error(`${method}: ${error}`);
    return result as T;
  }

  async kill(): Promise<void> {
    if (this.child.exitCode === null && this.child.signalCode === null) process.kill(-this.child.pid!, 'SIGKILL');
    await this.closed;
  }

  private async receive(line: string): Promise<void> {
    this.log(`< ${line}`);
    const message: Message = JSON.parse(line);
    const { id, method, params } = message;
    if (method === undefined) return this.waiting.get(id)?.(message);
    try {
      this.write({ id, result: (await this.callbacks[method]?.(params as never)) ?? {} });
    } catch (error) {
      this.write({ id, error: String(error) });
    }
  }

  private write(message: Message): void {
    this.child.stdin.write(`${JSON.stringify(message)}\n`);
  }
}
