// What an administrator does once, before the back-end starts.

import { Carillon } from 'carillon-backend';

/** Creates the shop's app, and returns the back-end's token. */
export async function setUp(app: string): Promise<string> {
  const admin = new Carillon({ app });
  const sending = { categories: 'orders,marketing', requireCategory: true, caps: 'marketing=2/1d' };
  await admin.call('Apps_Create', { name: app, aliasChange: 'LOGOUT', sending });
  // The shop's pushes wake, which needs a push service.
  await admin.call('Wakes_SetService', { webpush: { subject: 'mailto:ops@example.com' } });
  const { token } = await admin.call('Apps_IssueToken', { name: 'shop', scopes: ['send', 'terminals'] });
  return token;
}
