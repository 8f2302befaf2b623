import { MARKUP, origin } from './cluster';
import { act, button, card, expect, expectAccessible, field, link, logIn, submit, title, visit } from './fixtures';
import { device, test } from './scratch';

test('a terminal is traced, tagged, logged out and deleted, and shows why it was refused', async ({
  page,
  fleet,
  app,
  refusals,
}) => {
  await fleet.post('/v1/terminals', {
    app,
    terminals: [{ id: 'pump', alias: 'ada', tags: { fw: '1', site: 'north' } }],
  });
  const password = await fleet.password('pump', app);
  await logIn(page, `terminals/pump?app=${app}`);
  await button(page, 'Start').click();
  const trace = card(page, 'Live trace');
  await expect(trace.getByRole('cell', { name: 'following', exact: true })).toHaveCount(3);
  await (await device('pump', app, password)).subscribeAsync(`cmd/${MARKUP}`, { qos: 1 });
  await expect(trace).toContainText(`cmd/${MARKUP}`);
  await expect(card(page, 'Connection')).toContainText(/127\.0\.0\.1:\d+.*MQTT 5 over plain TCP.*Node 1/);

  await button(page, 'Edit tags').click();
  await page.getByRole('checkbox', { name: 'site=north' }).check();
  await submit(page, 'Save', { Key: 'fw', Value: '2' });
  await expect(page.locator('.chip')).toHaveText(['fw=2']);
  await act(page, 'Log out user', 'Log out');
  await expect(link(page, 'ada')).toHaveCount(0);

  await act(page, 'Revoke', 'Revoke');
  await expect(card(page, 'Last connection')).toContainText('Revoked');
  await expect(device('pump', app, password)).rejects.toThrow();
  await expect(card(page, 'Last refusal')).toContainText(/Revoked.*genuine credential/);
  await expectAccessible(page);
  await act(page, 'Readmit', 'Readmit');

  refusals.push(/^404 .*pump/);
  await act(page, 'Delete', 'Delete');
  await expect(title(page)).toHaveText('Terminals');
  await expect(page.getByText('No terminal is registered yet.')).toBeVisible();
});

test('retained messages and subscriptions are found by topic, and a reader sees no payload', async ({
  page,
  fleet,
  app,
}) => {
  const pump = await device('pump', app, await fleet.password('pump', app));
  for (let no = 10; no < 24; no++) await pump.publishAsync(`valves/${no}`, `${MARKUP} ${no}`, { qos: 1, retain: true });
  await pump.subscribeAsync(['valves/+', '$share/workers/valves/#', 'alarms'], { qos: 1 });
  await pump.subscribeAsync('valves/23', { qos: 0 });

  await logIn(page, `topics?app=${app}`);
  const [retained, subscriptions] = [card(page, 'Retained messages'), card(page, 'Subscriptions')];
  await expect(subscriptions).toContainText('alarms');
  await expectAccessible(page);
  await button(page, 'Next').click();
  await link(page, 'valves/23').click();
  await expect(retained.locator('pre')).toHaveText(`${MARKUP} 23`);
  await expect(subscriptions.locator('.mono')).toHaveText(['$share/workers/valves/#', 'valves/+']);
  await expect(subscriptions).toContainText('further QoS 0 subscribers on node 1');
  await expectAccessible(page);

  await button(page, 'Log out').click();
  await logIn(page, 'topics', (await fleet.token('reader', 'read', app)).token);
  await expect(link(page, 'valves/10')).toBeVisible();
  await expect(retained).not.toContainText(MARKUP);
  await link(page, 'valves/10').click();
  await expect(retained).toContainText('Payloads need the scope push.');
});

test('the live client exchanges messages at every QoS, and leaves no terminal behind', async ({ page, fleet, app }) => {
  await fleet.call('PUT', '/v1/rules', { app, rules: ['allow all up/#', 'allow all down/#'] });
  const pump = await device('pump', app, await fleet.password('pump', app));
  await pump.subscribeAsync('down/#', { qos: 2 });
  const terminals = async () =>
    (await fleet.call<{ terminals: unknown[] }>('GET', `/v1/terminals:page?app=${app}`)).terminals;

  await logIn(page, `client?app=${app}`);
  await button(page, 'Connect').click();
  await field(page, 'Topic filter').fill('#');
  await button(page, 'Subscribe').click();
  await expect(page.getByRole('alert')).toContainText('not authorized');
  await field(page, 'Topic filter').fill('up/#');
  await card(page, 'Subscribe').getByLabel('QoS').selectOption('2');
  await button(page, 'Subscribe').click();
  await expect(button(page, 'Unsubscribe from up/#')).toBeVisible();

  await field(page, 'Payload').fill(' öffnen ');
  for (const qos of [0, 1, 2] as const) {
    await pump.publishAsync(`up/${qos}`, MARKUP, { qos, properties: { contentType: 'text/html' } });
    await expect(page.getByRole('row', { name: `up/${qos} QoS ${qos}` }).locator('.mono')).toHaveText(MARKUP);
    await field(page, 'Topic').fill(`down/${qos}`);
    await card(page, 'Publish').getByLabel('QoS').selectOption(String(qos));
    await button(page, 'Publish').click();
    await expect(page.getByRole('row', { name: `Sent down/${qos}` })).toBeVisible();
    await expect.poll(() => pump.received).toContain(`down/${qos}  öffnen `);
  }
  await expectAccessible(page);
  for (let no = 0; no < 300; no++) pump.publish('up/flood', String(no), { qos: 1 });
  await expect(card(page, 'Messages')).toContainText('The newest 200 of 306');
  await button(page, 'Unsubscribe from up/#').click();
  await expect(card(page, 'Subscribe')).toContainText('No subscriptions yet.');

  for (const leave of [
    () => button(page, 'Disconnect').click(),
    () => page.reload(),
    () => visit(page, `topics?app=${app}`, 'Topics'),
  ]) {
    await expect.poll(terminals).toHaveLength(2);
    await leave();
    await expect.poll(terminals).toHaveLength(1);
    await visit(page, `client?app=${app}`, 'Live client');
    await button(page, 'Connect').click();
    await expect(button(page, 'Disconnect')).toBeVisible();
  }
  await button(page, 'Log out').click();
  await expect.poll(terminals).toHaveLength(1);
  expect(pump.connected).toBe(true);
});

test('the live client explains failures, and takes over a terminal only with consent', async ({
  page,
  fleet,
  app,
  refusals,
}) => {
  refusals.push(/^WebSocket connection/);
  const password = await fleet.password('pump', app);
  await logIn(page, `client?app=${app}`);
  const listener = await field(page, 'Listener').inputValue();
  await field(page, 'Listener').fill(`${origin.replace('https', 'wss')}/mqtt`);
  await button(page, 'Connect').click();
  await expect(card(page, 'Connection')).toContainText(/cannot connect.*certificate/);

  await field(page, 'Own login').check();
  for (const [label, value] of Object.entries({
    Listener: listener,
    'Client id': 'pump',
    'User name': app,
    Password: 'wrong',
  }))
    await field(page, label).fill(value);
  await expectAccessible(page);
  await button(page, 'Connect').click();
  await expect(page.getByLabel('Take over')).toBeFocused();
  await page.getByLabel('Take over').check();
  await button(page, 'Connect').click();
  await expect(page.getByRole('alert')).toContainText('refused the login');
  await field(page, 'Password').fill(password);
  await button(page, 'Connect').click();
  await expect(button(page, 'Disconnect')).toBeVisible();
  await device('pump', app, password);
  await expect(page.getByRole('alert')).toContainText('session taken over');
});

test('signing out completely ends the connection and the credential', async ({ page, fleet, app }) => {
  await fleet.post('/v1/terminals', { app, terminals: [{ id: 'phone', alias: 'ada' }] });
  const password = await fleet.password('phone', app);
  const phone = await device('phone', app, password);
  await logIn(page, `terminals/phone?app=${app}`);
  await button(page, 'Log out user').click();
  await page.getByLabel('Sign out completely').check();
  await submit(page, 'Log out');
  await expect(link(page, 'ada')).toHaveCount(0);
  await expect.poll(() => phone.connected).toBe(false);
  await expect(device('phone', app, password)).rejects.toThrow();
});

test('the live client deletes abandoned temporary terminals, and no others', async ({ page, fleet, app, refusals }) => {
  type Listed = { terminals: { id: string; registeredAtMs: string }[] };
  const idOf = (digit: string) => `carillon-console-${digit.repeat(12)}`;
  const [abandoned, connected, connecting, foreign] = [idOf('a'), idOf('b'), idOf('c'), idOf('x')];
  const ids = async () =>
    (await fleet.call<Listed>('GET', `/v1/terminals:page?app=${app}`)).terminals.map(({ id }) => id);
  await fleet.post('/v1/terminals', { app, terminals: [abandoned, connecting, foreign].map((id) => ({ id })) });
  await device(connected, app, await fleet.password(connected, app));
  await page.route('**/v1/terminals:page?*', async (route) => {
    const json: Listed = await (await route.fetch()).json();
    for (const each of json.terminals) each.registeredAtMs = String(each.id === connecting ? Date.now() : 1);
    await route.fulfill({ json });
  });
  await logIn(page, `client?app=${app}`);
  await expect.poll(ids).toEqual([connected, connecting, foreign]);

  refusals.push(/^504 /);
  await page.route(/issueCredentials/, (route) => route.fetch().then(() => route.fulfill({ status: 504 })));
  await button(page, 'Connect').click();
  await expect(page.getByRole('alert')).toContainText('504');
  await expect.poll(ids).toHaveLength(3);
});

test("the content policy permits no WebSocket but the live client's", async ({ page, fleet, app, refusals }) => {
  refusals.push(/connect-src/);
  const { listeners } = await fleet.call<{ listeners: string[] }>('GET', '/v1/listeners');
  const [used = '', other = ''] = listeners.filter((url) => url.startsWith('wss:'));
  const opens = (url: string) =>
    new Promise((resolve) => {
      addEventListener('securitypolicyviolation', () => resolve(false));
      new WebSocket(url, 'mqtt').onopen = () => resolve(true);
    });

  await logIn(page, `rules?app=${app}`);
  expect(await page.evaluate(opens, used)).toBe(false);
  await link(page, 'Live client').click();
  await field(page, 'Listener').fill(used);
  await button(page, 'Connect').click();
  await button(page, 'Disconnect').click();
  expect(await page.evaluate(opens, other)).toBe(false);
  await field(page, 'Listener').fill(other);
  await button(page, 'Connect').click();
  await expect(page.getByRole('alert')).toContainText('Reload the page');
});
