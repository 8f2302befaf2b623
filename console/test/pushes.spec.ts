import { DAY } from '../src/lib/format';
import { MARKUP, ODD_ID, ONLINE, origin } from './cluster';
import { bar, button, card, confirm, expect, field, link, logIn, test, title, visit } from './fixtures';

test('a push is composed, delivered, explained and recalled', async ({ page, fleet }) => {
  const payload = `</pre><script>alert(1)</script>${MARKUP}`;
  await logIn(page);
  await link(page, 'Compose').click();

  await field(page, 'Audience').fill('tag:ci');
  await page.getByRole('option', { name: 'city=' }).click();
  await page.getByRole('option', { name: '"San José"' }).click();
  await expect(field(page, 'Audience')).toHaveValue('tag:city="San José" ');
  await expect(card(page, 'Recipients')).toContainText('60 terminals');
  await field(page, 'Topic').fill('news/<b>today');
  await field(page, 'Text').check();
  await field(page, 'Payload').fill(payload);

  await field(page, 'Test terminal').fill('tv-10');
  await button(page, 'Send test').click();
  await expect(field(page, 'Explanation')).toContainText('Delivered');
  expect(fleet.got('news/<b>today').map(({ id }) => id)).toEqual(['tv-10']);

  await button(page, 'Review and send').click();
  await expect(page.getByRole('dialog')).toContainText('Push to 60 terminals?');
  await confirm(page, 'Send');

  await expect(bar(page, '30 delivered, 30 pending')).toBeVisible();
  expect(fleet.got('news/<b>today').map(({ payload }) => String(payload))).toEqual(Array(31).fill(payload));
  await expect(field(page, 'Content')).toHaveText(payload);
  await expect(card(page, 'Receipts over time').locator('.key')).toHaveText(['Delivered']);
  await expect(page.getByRole('main').getByText(/^Delivered 30/)).toHaveCount(1);
  await expect(card(page, 'Not reached, by tag').getByRole('row', { name: 'fw=1.2' })).toContainText(
    /Stands out.*30 of 30/,
  );

  // The list is read less often than the counts, and its next page depends on who is still in it.
  await expect(card(page, 'Pending terminals').getByRole('button', { name: /^old-/ })).toHaveCount(23);
  await button(page, ODD_ID).click();
  await expect(field(page, 'Explanation')).toContainText(/Pending.*(offline|not connected)/i);
  await button(page, 'Next').click();
  await expect(button(page, 'old-38')).toBeVisible();

  await button(page, 'Recall').click();
  await expect(page.getByRole('dialog')).toContainText('30 terminals');
  await confirm(page, 'Recall');
  await expect(bar(page, '30 delivered, 30 cancelled')).toBeVisible();
  await expect(field(page, 'Explanation')).toContainText('Cancelled');

  await link(page, ODD_ID).click();
  await expect(title(page)).toHaveText(ODD_ID);
  await expect(page.getByRole('row', { name: 'news/<b>today' })).toContainText('Cancelled');
  await expect(page.locator('main img, main script')).toHaveCount(0);
});

test('a push whose answer was lost goes out once, also after a reload', async ({ page, fleet, refusals }) => {
  refusals.push(/^504 \/v1\/pushes$/);
  const file = Buffer.from([0, 255, 128, 10]);
  async function send() {
    await field(page, 'Audience').fill('terminal:tv-11');
    await field(page, 'Topic').fill(' files ');
    await field(page, 'File').check();
    await field(page, 'Payload').setInputFiles({ name: 'x.bin', mimeType: 'application/octet-stream', buffer: file });
    await expect(page.getByText('x.bin, 4 B')).toBeVisible();
    await button(page, 'Review and send').click();
    await confirm(page, 'Send');
  }
  await logIn(page, 'compose');

  let first = '';
  await page.route(
    `${origin}/v1/pushes`,
    async (route) => {
      first = (await (await route.fetch()).json()).push;
      // The dialog is busy, and must stay.
      for (let presses = 0; presses < 3; presses++) await page.keyboard.press('Escape');
      await route.fulfill({ status: 504, body: 'Gateway Time-out' });
    },
    { times: 1 },
  );
  await send();
  await expect(page.getByRole('alert')).toContainText('not known whether');
  await page.reload();
  await send();

  await expect(title(page)).toHaveText(`Push ${first}`);
  await expect(bar(page, '1 delivered')).toBeVisible();
  await expect(field(page, 'Content')).toHaveText('00 ff 80 0a');
  expect(fleet.got('files').map(({ payload }) => payload)).toEqual([file]);
});

test('a push in stages is held and resumed', async ({ page }) => {
  await logIn(page, 'compose?to=all&topic=staged');
  await field(page, 'In stages').check();
  await field(page, 'Up to %').fill('50');
  await field(page, 'Text').check();
  await button(page, 'Review and send').click();
  await expect(page.getByRole('dialog')).toContainText('The message is empty.');
  await confirm(page, 'Send');

  await button(page, 'Hold').click();
  await confirm(page, 'Hold');
  await expect(page.getByText('Held manually.')).toBeVisible();
  await button(page, 'Resume').click();
  await confirm(page, 'Resume');
  await expect(page.getByText('Held manually.')).toBeHidden();
});

test('the id of a wave leads to its push', async ({ page, fleet }) => {
  const push = await fleet.push('terminal:tv-20 or terminal:tv-21', 'paced', { release: { perSecond: 1 } });
  await logIn(page, `pushes/${push}`);
  await expect(bar(page, '2 delivered')).toBeVisible();
  await visit(page, 'pushes', 'Pushes');
  await visit(page, `pushes/${BigInt(push) + 1n}`, `Push ${push}`);
});

test('JSON is checked, and a push waits for its time by the clock of the cluster', async ({ page }) => {
  await page.clock.setSystemTime(Date.now() + 5 * DAY);
  await logIn(page, 'compose?to=terminal:tv-12&topic=later');
  await field(page, 'JSON').check();
  await field(page, 'Payload').fill('{"a":');
  await button(page, 'Review and send').click();
  await expect(page.getByRole('alert')).toContainText('not JSON');

  await field(page, 'Payload').fill('{"a":1}');
  await field(page, 'At a time').check();
  await field(page, 'Date and time').fill(new Date(Date.now() + 3 * DAY).toISOString().slice(0, 16));
  await field(page, 'Time to live').fill('2h');
  await field(page, 'By rate').check();
  await button(page, 'Review and send').click();
  await confirm(page, 'Schedule');
  await expect(page.getByText('Scheduled', { exact: true })).toBeVisible();
  await expect(card(page, 'Message')).toContainText('application/json');
  await visit(page, `pushes?topic=later&within=${DAY}`, 'Pushes');
  await expect(link(page, '{"a":1}')).toBeVisible();
});

test('a campaign is found by its label, recalled and reminded', async ({ page, fleet }) => {
  for (const id of [ONLINE[5], ONLINE[6], 'old-10'])
    await fleet.push(`terminal:${id}`, `offers/${id}`, { labels: { sale: 'new year' } });
  await logIn(page, 'pushes');
  await field(page, 'Topic').fill('offers/#');
  await field(page, 'State').selectOption('pending');
  await expect(page.getByRole('row')).toHaveText([/Message/, /offers\/old-10/]);

  await link(page, 'sale=new year').click();
  await expect(title(page)).toHaveText('sale=new year');
  await expect(bar(page, '2 delivered, 1 pending')).toBeVisible();
  await button(page, 'Recall all').click();
  await confirm(page, 'Recall all');
  await expect(bar(page, '2 delivered, 1 cancelled')).toBeVisible();
  await link(page, 'Remind').click();
  await expect(card(page, 'Recipients')).toContainText('2 terminals');
  await expect(field(page, 'Labels')).toHaveValue('sale="new year"');
});

test('the marks of a wake and a fallback are counted, listed and explained', async ({ page, fleet }) => {
  // No terminal has a wake address, and the webhook points at the cluster itself, so nothing leaves this machine.
  await fleet.post('/v1/wake/services', { webpush: { subject: 'mailto:ops@example.com' } });
  await fleet.call('PUT', '/v1/fallback/webhook', { url: `${origin}/fallback` });
  await logIn(page, 'compose?to=terminal:old-20,old-21');
  await field(page, 'Title').fill('Order shipped');
  await expect(page.getByLabel('Wake sleeping devices')).toBeChecked();
  await page.getByLabel('Fall back').check();
  await field(page, 'Hand over after').fill('1s');
  await button(page, 'Review and send').click();
  await confirm(page, 'Send');
  await expect(page.getByRole('button', { name: /^Unwakeable 2/ })).toBeVisible();
  await page.getByRole('button', { name: /^Handed-over 2/ }).click();
  await card(page, 'Handed-over terminals').getByRole('button', { name: 'old-21' }).click();
  await expect(field(page, 'Explanation')).toContainText(/Pending.*Unwakeable.*Handed-over/);
  await fleet.call('DELETE', '/v1/fallback/webhook');
});
