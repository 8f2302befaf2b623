import { connect, createServer, type Server, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import type { Node } from './cluster';
import { listen } from './listen';

/** A device's way to the nodes: one TCP proxy for each WebSocket listener. */
export class Network {
  readonly listeners: string[] = [];
  /** The node that the device connected to last. */
  lastNode?: number;
  private readonly servers: Server[] = [];
  private readonly sockets = new Set<Socket>();
  private isReachable: (node: number) => boolean = () => true;

  async start(nodes: Node[]): Promise<void> {
    for (const node of nodes) {
      const server = createServer({ noDelay: true }, (socket) => this.forward(socket, node));
      this.servers.push(server);
      this.listeners.push(`ws://127.0.0.1:${await listen(server)}/mqtt`);
    }
  }

  /** Breaks all connections, and refuses new ones to all nodes but `except`. */
  cut({ except }: { except?: number } = {}): void {
    this.isReachable = (node) => node === except;
    for (const socket of this.sockets) socket.destroy();
  }

  restore(): void {
    this.isReachable = () => true;
  }

  close(): void {
    this.cut();
    for (const server of this.servers) server.close();
  }

  private forward(socket: Socket, node: Node): void {
    if (!this.isReachable(node.id)) return void socket.resetAndDestroy();
    const { hostname: host, port } = new URL(`ws://${node.ws}`);
    this.lastNode = node.id;
    this.sockets.add(socket);
    pipeline(socket, connect({ host, port: Number(port), noDelay: true }), socket, () => this.sockets.delete(socket));
  }
}
