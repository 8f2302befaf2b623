import { createECDH, generateKeyPairSync, randomBytes } from 'node:crypto';
import { createSecureServer, type Http2ServerRequest } from 'node:http2';
import { buffer } from 'node:stream/consumers';
import { decrypt } from 'http_ece';
import { assert } from 'vitest';
import type { Api } from './api';
import type { Cluster } from './cluster';
import { eventually } from './eventually';
import { listen } from './listen';

export type Service = 'webpush' | 'fcm' | 'apns';

/** What a service passes on. For FCM, the body is the `message`. */
interface Wake {
  ttl?: number;
  body: Buffer;
}

type Reply = [status: number, body?: object];

const ACCEPTED: Record<Service, Reply> = { webpush: [201], fcm: [200, { name: 'message' }], apns: [200] };
const GONE: Record<Service, Reply> = {
  webpush: [410],
  fcm: [404, { error: { status: 'NOT_FOUND', details: [{ errorCode: 'UNREGISTERED' }] } }],
  apns: [410, { reason: 'Unregistered' }],
};

/** A device's address at a service, with the wakes that the service has accepted for it. */
export class Address {
  readonly wakes: Wake[] = [];
  readonly token: string;
  isGone = false;
  private readonly secrets = { privateKey: createECDH('prime256v1'), authSecret: randomBytes(16) };
  /** The keys of a browser's subscription. */
  readonly keys = {
    p256dh: this.secrets.privateKey.generateKeys('base64url'),
    auth: this.secrets.authSecret.toString('base64url'),
  };

  constructor(
    readonly service: Service,
    origin: string,
    private readonly libraryDecrypts: boolean,
  ) {
    const hex = randomBytes(32).toString('hex');
    this.token = { webpush: `${origin}/webpush/${hex}`, fcm: `app:APA91b${hex}${hex}`, apns: hex }[service];
  }

  /** The parameters of the driver's `register`. */
  get registration(): object {
    if (this.service !== 'webpush') return { [this.service]: this.token };
    return { endpoint: this.token, ...(this.libraryDecrypts ? {} : { keys: this.keys }) };
  }

  /** Waits for a Web Push message whose TTL has at least this many seconds, and returns it as the library gets it. */
  async take(ttlMin = 0): Promise<Buffer> {
    return this.open(await eventually(() => this.wakes.find(({ ttl = 0 }) => ttl >= ttlMin) ?? assert.fail('no wake')));
  }

  /** Waits for the wake at this position, and returns the parameters of the driver's `wake`. */
  async delivery(position: number): Promise<object> {
    const wake = await eventually(() => this.wakes[position] ?? assert.fail('no wake'));
    if (this.service === 'webpush') return { body: this.open(wake).toString('base64') };
    const json = this.read<{ data: object }>(wake);
    return this.service === 'fcm' ? { fcm: json.data } : { apns: json };
  }

  read<T>(wake: Wake): T {
    return JSON.parse(this.open(wake).toString());
  }

  private open({ body }: Wake): Buffer {
    return this.service !== 'webpush' || this.libraryDecrypts ? body : decrypt(body, this.secrets);
  }
}

/** Web Push, FCM and APNs on loopback. Unlike tests/wake-mocks, it does not check the requests. */
export class PushServices {
  private readonly addresses = new Map<string, Address>();
  private origin = '';

  /** Listens until the process ends, and gives the app an account at each service. */
  async start(cluster: Cluster, api: Api): Promise<void> {
    // A node's certificate is valid for localhost.
    const tls = { cert: cluster.read('node-1/certs/node.pem'), key: cluster.read('node-1/certs/node.key') };
    const server = createSecureServer({ ...tls, allowHTTP1: true }, (request, response) => {
      this.respond(request).then(
        ([status, body]) => response.writeHead(status).end(body ? JSON.stringify(body) : ''),
        () => response.destroy(),
      );
    });
    this.origin = `https://localhost:${await listen(server.unref())}`;
    const urls = ['--wake-fcm-url', this.origin, '--wake-apns-url', this.origin];
    await eventually(() => cluster.command('cluster', 'settings', ...urls));

    const pem = { type: 'pkcs8', format: 'pem' } as const;
    const serviceAccount = JSON.stringify({
      type: 'service_account',
      project_id: 'example',
      client_email: 'push@example.iam.gserviceaccount.com',
      private_key: generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export(pem),
    });
    const privateKey = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export(pem);
    const accounts = [
      { webpush: { subject: 'mailto:ops@example.com' } },
      { fcm: { serviceAccount } },
      { apns: { privateKey, keyId: 'ABC123DEFG', teamId: 'DEF123GHIJ', topic: 'com.example.app' } },
    ];
    for (const account of accounts) await api.post('/wake/services', account);
  }

  subscribe(service: Service, libraryDecrypts = false): Address {
    const address = new Address(service, this.origin, libraryDecrypts);
    this.addresses.set(address.token, address);
    return address;
  }

  private async respond(request: Http2ServerRequest): Promise<Reply> {
    const { url, headers } = request;
    const body = await buffer(request);
    if (url === '/token') return [200, { access_token: 'token', token_type: 'Bearer', expires_in: 3600 }];
    if (url.startsWith('/webpush/')) return this.accept(this.origin + url, { ttl: Number(headers.ttl), body });
    if (url.startsWith('/3/device/')) return this.accept(url.slice('/3/device/'.length), { body });
    const { message } = JSON.parse(body.toString());
    return this.accept(message.token, { body: Buffer.from(JSON.stringify(message)) });
  }

  private accept(token: string, wake: Wake): Reply {
    const address = this.addresses.get(token);
    if (!address) return [400];
    if (address.isGone) return GONE[address.service];
    address.wakes.push(wake);
    return ACCEPTED[address.service];
  }
}
