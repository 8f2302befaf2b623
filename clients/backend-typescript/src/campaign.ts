import { type Audience, to } from './audience.js';
import type { Types } from './generated/methods.js';
import { days, hours, type Message, pushRequest } from './message.js';
import type { Transport } from './transport.js';

const ZONES_APART_MAX_MS = hours(26);
const UTC_OFFSET_MAX_MS = hours(14);

export type Reminder = Omit<Message, 'at' | 'atLocal'> & {
  /** The time from the campaign's release to the reminder's. */
  afterMs: number;
  /** The report that makes a reminder unnecessary. Default: `opened`. */
  unless?: 'opened' | 'displayed';
  /** Whether a report counts for all devices of its user, which is the default, or only for its terminal. */
  per?: 'user' | 'terminal';
};

export type FunnelBy = 'terminal' | 'user' | 'language' | 'channel' | 'variant';

function later(time: string, ms: number): Date {
  const date = new Date(Date.parse(time) + ms);
  if (Number.isNaN(date.getTime()))
    throw new TypeError(`a reminder cannot count from ${time}; use \`at\` or \`atLocal\``);
  return date;
}

/** A push and its reminders, which share the label `campaign=NAME`. */
export class Campaign {
  readonly #transport: Transport;
  readonly #request: Types['PushRequest'];

  private constructor(
    transport: Transport,
    request: Types['PushRequest'],
    readonly name: string,
    readonly accepted: Types['PushResponse'],
  ) {
    this.#transport = transport;
    this.#request = request;
  }

  static async send(transport: Transport, name: string, audience: Audience, message: Message): Promise<Campaign> {
    const request = pushRequest(audience, { ...message, labels: { ...message.labels, campaign: name } });
    request.idempotencyKey ||= `campaign:${name}`;
    return new Campaign(transport, request, name, await transport.call('Pushes_Push', request));
  }

  /** Schedules a push to those who have received the campaign but not opened it. They are selected when it goes out. */
  async remind({ afterMs, unless = 'opened', per = 'user', ...message }: Reminder): Promise<Types['PushResponse']> {
    if (!(afterMs > 0)) throw new RangeError('`afterMs` must be positive, such as days(2)');
    const postponed = await this.#postponedDays();
    if (afterMs <= days(postponed))
      throw new RangeError(`\`afterMs\` must exceed days(${postponed}): some zones get the campaign that much later`);
    const { push } = this.accepted;
    const { app, category, topic, ttlMs, wake, noWake, enough, template, labels } = this.#request;
    const reported = to.status(unless, push);
    const recipients = this.#recipientsAfter(afterMs - days(postponed));
    // A device that has changed hands must not remind its next user.
    const unchanged = recipients.intersect(to.usersOf(recipients));
    const audience = unchanged.except(per === 'terminal' ? reported : to.usersOf(reported));
    const request = pushRequest(audience, {
      app,
      category,
      topic,
      ttlMs,
      // The node refuses both together, so a reminder's own choice replaces both.
      ...(!message.wake && !message.noWake && { wake, noWake }),
      ...message,
      ...(await this.#scheduleAfter(afterMs)),
      labels: { ...labels, ...message.labels, campaign: this.name },
      lateAudience: true,
    });
    request.enough ??= enough;
    request.template ??= template;
    request.idempotencyKey ||= `reminder:${push}:${afterMs}`;
    return this.#transport.call('Pushes_Push', request);
  }

  /** Counts those whom the campaign and its reminders were for, reached, and were opened by. */
  status(by: FunnelBy = 'terminal'): Promise<Types['FunnelResponse']> {
    return this.#transport.call('Archive_Funnel', { app: this.#request.app, label: `campaign=${this.name}`, by });
  }

  /** Recalls the campaign and its reminders. With `wake`, sleeping phones remove them too. */
  recall({ wake }: { wake?: boolean } = {}): Promise<Types['CampaignStatus']> {
    return this.#transport.call('Archive_CancelCampaign', {
      app: this.#request.app,
      label: `campaign=${this.name}`,
      wake,
    });
  }

  /** By how many days `next-day` has postponed the campaign in the easternmost zone. */
  async #postponedDays(): Promise<number> {
    const { release } = this.#request;
    if (release?.ifPast !== 'IF_PAST_NEXT_DAY') return 0;
    const earliest = later(`${release.atLocal}Z`, -UTC_OFFSET_MAX_MS);
    return Math.max(0, Math.ceil(((await this.#acceptedAtMs()) - earliest.getTime()) / days(1)));
  }

  async #acceptedAtMs(): Promise<number> {
    const status = await this.#transport.call('Pushes_Status', { app: this.#request.app, push: this.accepted.push });
    return status.acceptedAtMs;
  }

  #recipientsAfter(ms: number): Audience {
    const delivered = to.status('delivered', this.accepted.push);
    // A late audience cannot grow after its first zone, when the campaign may not have reached the last one yet.
    const overlaps = this.#request.release?.atLocal && ms <= ZONES_APART_MAX_MS;
    return overlaps ? delivered.union(to.status('pending', this.accepted.push)) : delivered;
  }

  // This machine's clock is not used, so that a program that runs again sends the same request.
  async #scheduleAfter(ms: number): Promise<Message> {
    const { release } = this.#request;
    // Calculating in UTC keeps the time of day across changes of daylight saving time.
    if (release?.atLocal) return { atLocal: later(`${release.atLocal}Z`, ms).toISOString().replace(/\..*/, '') };
    if (release?.at) return { at: later(release.at, ms) };
    return { at: new Date((await this.#acceptedAtMs()) + ms) };
  }
}
