import { bar, button, card, expect, logIn, test, visit } from './fixtures';

test('the first view asks only for what is bounded', async ({ page }) => {
  const asked = new Set<string>();
  page.on('request', (request) => asked.add(request.url().replace(/^https:\/\/[^/]+|(?<=Ms=)\d+/g, '')));
  await logIn(page);
  await visit(page, '', 'Overview');
  await expect(card(page, 'Terminals online').locator('.figure')).toHaveText('30');
  await expect(card(page, 'Nodes').getByText('Serving')).toHaveCount(3);
  expect([...asked].filter((path) => path.startsWith('/v1/')).sort()).toEqual([
    '/v1/apps?limit=200',
    '/v1/caller',
    '/v1/cluster',
    '/v1/diagnosis',
    '/v1/history?sinceMs=&stepMs=&extended=false',
    '/v1/pushes:page?app=default&limit=4',
  ]);
});

test('a bar grows while one looks, unless updates are paused', async ({ page, fleet }) => {
  const push = await fleet.push('terminal:tv-10,old-20,old-21', 'awaited');
  await page.clock.install();
  await logIn(page, `pushes/${push}`);
  await expect(bar(page, '1 delivered, 2 pending')).toBeVisible();
  await fleet.lookIn('old-20', push);
  await expect(bar(page, '2 delivered, 1 pending')).toBeVisible();

  await button(page, 'Pause updates').click();
  let requests = 0;
  page.on('request', () => requests++);
  await expect
    .poll(async () => {
      const before = requests;
      await page.clock.runFor(10_000);
      return requests - before;
    })
    .toBe(0);
  await fleet.lookIn('old-21', push);
  await button(page, 'Resume updates').click();
  await expect(bar(page, '3 delivered')).toBeVisible();
});

test('what is shown stays while the node does not answer', async ({ page, refusals }) => {
  refusals.push(/^net::ERR_FAILED /);
  await logIn(page, 'terminals/tv-10');
  await expect(page.getByText('owner-tv-10')).toBeVisible();
  await page.route('**/v1/terminals/*', (route) => route.abort());
  await expect(page.getByRole('alert')).toContainText('Not up to date.');
  await expect(page.getByText('owner-tv-10')).toBeVisible();
  await page.unroute('**/v1/terminals/*');
  await expect(page.getByRole('alert')).toBeHidden();
});

test('behind a proxy that rewrites paths, no terminal is taken for another', async ({ page }) => {
  await page.route(/%2Ftv-10/, (route) => route.continue({ url: route.request().url().replace('%2F', '') }));
  await logIn(page, 'terminals/%2Ftv-10');
  await expect(page.getByRole('alert')).toContainText('a proxy rewrites paths');
  // Only the trace remains, which has the id in its query.
  await expect(page.getByRole('main').getByRole('button')).toHaveText(['Start']);
});

test('the overview hides no outage', async ({ page }) => {
  const point = { atMs: '5000', online: '0', pushesPerS: 0, deliveriesPerS: 0, partial: true };
  await page.route('**/v1/history?*', (route) =>
    route.fulfill({ json: { stepMs: '5000', points: [point], silentNodes: ['1', '3'] } }),
  );
  const node = { node: { id: '2' }, member: 'voter', terminals: '0', silentMs: '0' };
  await page.route('**/v1/cluster', (route) => route.fulfill({ json: { nodes: [node] } }));
  await logIn(page);
  await expect(page.getByRole('alert')).toContainText('has no leader');
  await expect(page.getByRole('main')).toContainText(/Nodes 1 and 3 do not respond.*may be too low/);
  await expect(card(page, 'Nodes').getByRole('cell').last()).toHaveText('–');
});
