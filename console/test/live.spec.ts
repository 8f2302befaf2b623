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
    '/v1/history?sinceMs=&stepMs=',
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
