import { type Browser, launch } from 'puppeteer-core';
import { run } from './demo.js';

/** The tests' own timeout ends a hang. */
const NO_TIMEOUTS = { timeout: 0, protocolTimeout: 0 };

async function find(program: string): Promise<string> {
  const { stdout } = await run('which', [program]).catch(() => {
    throw new Error(`cannot find ${program}; install it, or name it in FIREFOX or CHROMIUM`);
  });
  return stdout.trim();
}

/** `port` is that of the local push service, which also refuses all proxied traffic. */
export async function launchFirefox(port: number): Promise<Browser> {
  return launch({
    ...NO_TIMEOUTS,
    browser: 'firefox',
    executablePath: await find(process.env.FIREFOX ?? 'firefox-esr'),
    extraPrefsFirefox: {
      'dom.push.connection.enabled': true,
      'dom.push.serverURL': `ws://127.0.0.1:${port}/`,
      'dom.push.testing.allowInsecureServerURL': true,
      'dom.push.testing.ignorePermission': true,
      'dom.push.retryBaseInterval': 100,
      'dom.push.requestTimeout': 300_000,
      'dom.push.maxQuotaPerSubscription': 1000,
      'permissions.default.desktop-notification': 1,
      // Otherwise notifications vanish after 20 s, which a slow run can exceed.
      'dom.webnotifications.requireinteraction.enabled': true,
      'alerts.useSystemBackend': false,
      'network.manage-offline-status': false,
      'network.captive-portal-service.enabled': false,
      'network.connectivity-service.enabled': false,
      'network.dns.native-is-localhost': true,
      'network.trr.mode': 5,
      'network.proxy.type': 1,
      'network.proxy.http': '127.0.0.1',
      'network.proxy.http_port': port,
      'network.proxy.ssl': '127.0.0.1',
      'network.proxy.ssl_port': port,
      'network.proxy.failover_direct': false,
      'network.proxy.allow_bypass': false,
    },
  });
}

export async function launchChromium(port: number): Promise<Browser> {
  return launch({
    ...NO_TIMEOUTS,
    executablePath: await find(process.env.CHROMIUM ?? 'chromium'),
    args: [
      '--no-sandbox',
      '--disable-gpu',
      '--disable-background-networking',
      '--disable-component-update',
      `--proxy-server=127.0.0.1:${port}`,
      '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1',
    ],
  });
}
