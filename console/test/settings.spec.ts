import { createHmac, sign, X509Certificate, type KeyObject } from 'node:crypto';
import { keyPair, keySet } from '../faults/servers';
import { hashPassword } from '../src/lib/password';
import { MARKUP, mqttUrl, origin, pem } from './cluster';
import {
  act,
  button,
  card,
  confirm,
  expect,
  expectAccessible,
  field,
  inDialog,
  logIn,
  submit,
  visit,
} from './fixtures';
import { device, test } from './scratch';

const SECRET = 'a secret of at least thirty-two bytes';

function jwt(sub: string, key?: KeyObject) {
  const parts = [
    { alg: key ? 'ES256' : 'HS256' },
    { sub, aud: key && 'mqtt', exp: Math.floor(Date.now() / 1000) + 3600 },
  ];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  const signature = key
    ? sign('sha256', Buffer.from(signed), { key, dsaEncoding: 'ieee-p1363' })
    : createHmac('sha256', SECRET).update(signed).digest();
  return `${signed}.${signature.toString('base64url')}`;
}

test('login steps and password users are added and tested, and edits keep their secrets', async ({ page, app }) => {
  async function expectLogin(id: string, password: string, outcome: RegExp) {
    await field(page, 'Client id').fill(id);
    await field(page, 'User name').fill(id);
    await field(page, 'Password or token').fill(password);
    await button(page, 'Test').click();
    await expect(card(page, 'Test a login')).toContainText(outcome);
  }

  await logIn(page, `logins?app=${app}`);
  await act(page, 'New step', 'Save', { Name: 'passwords' });
  await act(page, 'New user', 'Save', { Name: 'ada', Password: ' pässword ' });
  await act(page, 'Edit user ada', 'Save', { 'Own ACL rules': 'allow all ada/#' });
  await expectLogin('ada', 'pässword', /Denied\./);
  await expectLogin('ada', ' pässword ', /Allowed\..*allow all ada/);

  await button(page, 'New step').click();
  await inDialog(page, 'Method').selectOption('jwt');
  await inDialog(page, 'Shared secret').check();
  await submit(page, 'Save', { Name: 'tokens', Secret: SECRET });
  await button(page, 'Edit step tokens').click();
  await inDialog(page, 'Position').selectOption('passwords');
  await submit(page, 'Save');
  await expect(card(page, 'Login steps').locator('strong')).toHaveText(['tokens', 'passwords']);
  await expectLogin('pump', jwt('pump'), /Allowed\..*pump in plant/);
  await expectAccessible(page);

  for (const what of ['step tokens', 'step passwords', 'user ada']) await act(page, `Remove ${what}`, 'Remove');
  await expect(page.getByRole('main')).toContainText(/no login steps.*No password user/);
});

test('editing a login step keeps every other option', async ({ page, fleet, app }) => {
  const login = {
    name: 'own',
    app,
    listeners: ['tls', 'wss'],
    clientIdPrefix: 'nobody-',
    userPrefix: 'u-',
    terminal: 'device',
    userClaim: 'user',
    shareIds: 'step',
    register: true,
    relabel: true,
    alias: 'owner',
    tags: { site: 'place' },
    require: { role: 'a=b' },
    hook: { url: `${origin}/login`, headers: { 'x-key': SECRET }, timeoutMs: 900, callsMax: 5, cacheMs: 0 },
  };
  const [before] = (await fleet.post<{ logins: object[] }>('/v1/logins', { login })).logins;
  await logIn(page, 'logins');
  await button(page, 'Edit step own').click();
  await page.getByText('Conditions and claims').click();
  await submit(page, 'Save', { 'User name prefix': 'v-' });
  expect(await fleet.call('GET', '/v1/logins')).toMatchObject({ logins: [{ ...before, userPrefix: 'v-' }] });
  await fleet.call('DELETE', '/v1/logins/own');
});

test('ACL rules are checked and saved', async ({ page, app, refusals }) => {
  refusals.push(/^400 \/v1\/rules/);
  await logIn(page, `rules?app=${app}`);
  await button(page, 'Edit rules').click();
  await inDialog(page, 'Rules').fill('permit all #');
  await confirm(page, 'Save');
  await expect(page.getByRole('alert')).toContainText('permit all #');
  await submit(page, 'Save', { Rules: 'deny publish keys/#\n\nallow all devices/{terminal}/#' });
  await expect(page.getByRole('row')).toHaveText([/Order/, /DenyPublishkeys/, /AllowAlldevices/]);
  await expectAccessible(page);
});

test("no form overwrites another operator's change", async ({ page, fleet, app }) => {
  // Nothing happens in this app, so its webhook is never called and nobody is woken.
  const forms: [path: string, action: string, method: string, api: string, body: (no: number) => object][] = [
    ['rules', 'Edit rules', 'PUT', 'rules', (no) => ({ app, rules: [`deny all ${no}`] })],
    ['events', 'Choose events', 'PUT', 'events/choice', (no) => ({ app, topics: [`up/${no}`] })],
    ['wakes', 'Change origins', 'PUT', 'wake/origins', (no) => ({ app, origins: [`https://a${no}.example.com`] })],
    ['webhooks', 'Change', 'PUT', 'webhook', (no) => ({ app, url: `${origin}/${no}` })],
    [
      'wakes',
      'Change Web Push',
      'POST',
      'wake/services',
      (no) => ({ app, webpush: { subject: `mailto:${no}@example.com` } }),
    ],
    [
      'logins',
      'Edit user ada',
      'POST',
      'users',
      (no) => ({ app, users: [{ name: 'ada', hash, rules: [`deny all ${no}`] }] }),
    ],
    ['apps', `Quotas of ${app}`, 'PATCH', `apps/${app}`, (no) => ({ quotas: { terminals: no } })],
    ['audiences', 'Edit few', 'PUT', 'audiences/few', (no) => ({ app, audience: { expression: `seen:${no}d` } })],
    [
      'logins',
      'Edit step own',
      'POST',
      'logins',
      (no) => ({ login: { ...step, userPrefix: `${no}` }, replace: no > 1 }),
    ],
    ['bridges', 'Edit own', 'PATCH', 'bridges/own', (no) => ({ user: `${no}` })],
  ];
  const hash = await hashPassword(SECRET);
  const step = { name: 'own', app, passwd: {} };
  await fleet.post('/v1/bridges', { name: 'own', app, url: mqttUrl, outward: ['unused'] });

  await page.setViewportSize({ width: 1280, height: 400 });
  await logIn(page, 'tokens');
  for (const [path, action, method, api, body] of forms) {
    await fleet.call(method, `/v1/${api}`, body(1));
    await page.goto(`${origin}/#/${path}?app=${app}`);
    await button(page, action).click();
    await fleet.call(method, `/v1/${api}`, body(2));
    await confirm(page, 'Save');
    await expect(page.getByRole('alert'), action).toContainText('were changed while you edited');
  }
  // The page behind the form has caught up, which must not make the form's old values acceptable.
  await expect(card(page, 'own')).toContainText('User name2');
  await confirm(page, 'Save');
  await expect(page.getByRole('alert')).toContainText('were changed while you edited');
  await expect(page.getByRole('alert')).toBeInViewport({ ratio: 0.99 });
  await confirm(page, 'Cancel');
  await act(page, 'Edit own', 'Save');
  for (const kind of ['logins', 'bridges']) await fleet.call('DELETE', `/v1/${kind}/own`);
});

test('steps with a key set, public keys and a certificate admit their clients', async ({ page, fleet, app }) => {
  async function expectAdmitted(id: string, label: string, proof: string) {
    await field(page, 'Client id').fill(id);
    await field(page, label).fill(proof);
    await button(page, 'Test').click();
    await expect(card(page, 'Test a login')).toContainText(new RegExp(`Allowed.*${id} in ${app}`));
  }
  const { publicKey, privateKey } = keyPair();
  const issuer = keySet(publicKey);
  await issuer.start();

  await logIn(page, `logins?app=${app}`);
  await button(page, 'New step').click();
  await inDialog(page, 'Method').selectOption('jwt');
  await submit(page, 'Save', { Name: 'issuer', URL: issuer.url, Audiences: 'mqtt' });
  await expectAdmitted('pump', 'Password or token', jwt('pump', privateKey));

  await button(page, 'Edit step issuer').click();
  await expect(inDialog(page, 'URL')).toHaveValue(issuer.url);
  await inDialog(page, 'Public keys').check();
  await submit(page, 'Save', { Keys: String(publicKey.export({ format: 'pem', type: 'spki' })) });
  issuer.stop();
  await expectAdmitted('valve', 'Password or token', jwt('valve', privateKey));

  await button(page, 'New step').click();
  await inDialog(page, 'Method').selectOption('certificate');
  await inDialog(page, 'Name').fill('factory');
  await inDialog(page, 'Trusted CAs').fill(pem('ca'));
  await expectAccessible(page);
  // A change of another step, which the page has not seen yet, does not keep a new one from being saved.
  await fleet.call('DELETE', '/v1/logins/issuer');
  await submit(page, 'Save');
  await field(page, 'Password or token').clear();
  await page.getByText('Certificate and address').click();
  const name = /CN=(.*)/.exec(new X509Certificate(pem('operator')).subject)![1]!;
  await expectAdmitted(name, 'Client certificate', pem('operator'));
  await fleet.call('DELETE', '/v1/logins/factory');
});

test("a bridge's password is corrected, and its waiting message arrives", async ({ page, fleet, app, refusals }) => {
  refusals.push(/^400 \/v1\/bridges/);
  // Another app of the same cluster is the other broker.
  await fleet.post('/v1/apps', { name: 'remote' });
  const receiver = await device('receiver', 'remote', await fleet.password('receiver', 'remote'));
  await receiver.subscribeAsync('alarms/#', { qos: 1 });

  await logIn(page, `bridges?app=${app}`);
  await act(page, 'New bridge', 'Add', {
    Name: 'hq',
    URL: mqttUrl,
    'Topics out': 'alarms/#',
    'Client id': 'link',
    'User name': 'remote',
    Password: 'wrong',
  });
  await (await device('pump', app, await fleet.password('pump', app))).publishAsync('alarms/1', 'dry', { qos: 1 });
  await expect(card(page, 'hq')).toContainText(/Not connected.*other broker.*1 message/);
  await expectAccessible(page);

  await button(page, 'Edit hq').click();
  await inDialog(page, 'URL').fill(origin.replace('https', 'mqtt'));
  await confirm(page, 'Save');
  await expect(page.getByRole('alert')).toContainText('give the password again');
  await submit(page, 'Save', { URL: mqttUrl, Password: await fleet.password('link', 'remote') });
  await expect(card(page, 'hq')).toContainText(/Connected.*1 out.*0 messages/);
  await expect.poll(() => receiver.received).toContain('alarms/1 dry');

  await act(page, 'Remove hq', 'Remove');
  await expect(page.getByText('There are no bridges.')).toBeVisible();
  await fleet.call('DELETE', '/v1/apps/remote?confirm=remote');
});

test('events are chosen and followed, and a wake service is set and removed', async ({ page, fleet, app }) => {
  await logIn(page, `events?app=${app}`);
  await button(page, 'Choose events').click();
  await page.getByLabel('Record connects').check();
  await submit(page, 'Save', { 'Record messages on these topics': 'up/#' });
  await expect(card(page, 'Recorded events')).toContainText(/Every connect.*up\/#/);
  await button(page, 'Start').click();
  await expect(page.getByText('Live', { exact: true })).toBeVisible();
  await (await device('pump', app, await fleet.password('pump', app))).publishAsync('up/1', MARKUP, { qos: 1 });
  await expect(card(page, 'Live events')).toContainText(`up/1: ${MARKUP}`);
  await expectAccessible(page);

  await visit(page, `wakes?app=${app}`, 'Wake services');
  await act(page, 'Set Web Push', 'Save', { Subject: 'mailto:ops@example.com' });
  const key = await card(page, 'Web Push').locator('.mono').first().innerText();
  await act(page, 'Change Web Push', 'Save', { Subject: 'mailto:push@example.com' });
  await expect(card(page, 'Web Push').locator('.mono')).toHaveText([key, 'mailto:push@example.com']);
  await act(page, 'Change origins', 'Save', { Origins: 'https://app.example.com' });
  await expect(card(page, 'Web origins')).toContainText('https://app.example.com');
  await expectAccessible(page);
  await act(page, 'Remove Web Push', 'Remove');
  await expect(card(page, 'Web Push')).toContainText('No account is set.');
});
