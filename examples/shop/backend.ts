// The shop's routes call these functions, with `user` from their own session.

import type { IncomingHttpHeaders } from 'node:http';
import { Carillon, days, to, verifyWebhook } from 'carillon-backend';

const carillon = new Carillon();

export const saveAccount = (user: string, tags: { plan: string; name?: string }) => carillon.setUser(user, { tags });
export const closeAccount = (user: string) => carillon.eraseUser(user);
export const signIn = (device: string, user: string) => carillon.signIn(device, user);
export const renew = (device: string, user: string) => carillon.renew(device, user);
export const signOut = (device: string, user: string) => carillon.signOut(device, user);
export const leaveMarketing = (user: string) => carillon.optOut(user, 'marketing');
export const offer = (user: string) =>
  carillon.push(to.user(user), { title: '10% off for {{name|you}}', template: true, category: 'marketing', wake: {} });

export function orderShipped(user: string, order: number) {
  const notice = { title: `Order ${order} has shipped`, key: `order-${order}`, category: 'orders', ttlMs: days(7) };
  return carillon.push(to.user(user), { ...notice, waitForDevice: true, enough: 'opened', wake: {} });
}

/** Announces a sale at 9:00 local time on a day such as 2027-01-02, and reminds those who do not open it. */
export async function announceSale(day: string) {
  const sale = await carillon.campaign(`sale-${day}`, to.tag('plan', 'plus'), {
    title: 'Sale',
    texts: { es: { title: 'Rebajas' }, fr: { title: 'Soldes' } },
    atLocal: `${day}T09:00`,
    category: 'marketing',
    ttlMs: days(2),
    wake: {},
  });
  const texts = { es: { title: 'Últimos días' }, fr: { title: 'Derniers jours' } };
  return { sale, reminder: await sale.remind({ afterMs: days(2), title: 'Last days', texts }) };
}

/** Returns the receipts in a webhook's post. Throws unless Carillon signed it. */
export function readReceipts(secret: string, headers: IncomingHttpHeaders, body: Uint8Array) {
  const post = verifyWebhook(secret, headers, body);
  return post.type === 'carillon.receipts' ? post.data.receipts : [];
}
