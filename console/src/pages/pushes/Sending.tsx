import type { Status } from '../../api/types';
import { dateTime } from '../../lib/format';
import { optionsInWords } from '../../lib/options';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { Literal, Time } from '../../ui/marks';
import { audienceOf, Labels, senderOf } from './parts';

/** Whom a push is for, who sent it, and how. */
export function Sending({ status }: { status: Status }) {
  const { options, plan, category, priority, collapseKey, enough } = status;
  return (
    <Card title="Details">
      <Facts
        of={{
          'Sent by': senderOf(status),
          Audience: status.to && <Literal text={audienceOf(status)} />,
          ...optionsInWords({ ...options, release: plan, category, priority, collapseKey, enough }),
          Accepted: dateTime(status.acceptedAtMs),
          [plan?.atLocal ? 'Last expiry' : 'Expires']: (
            <>
              {dateTime(status.expiresAtMs)}{' '}
              <span class="muted">
                (<Time ms={status.expiresAtMs} />)
              </span>
            </>
          ),
          Labels: Object.keys(status.labels).length > 0 && (
            <span class="chips">
              <Labels labels={status.labels} />
            </span>
          ),
          'Idempotency key': status.idempotencyKey && <Literal text={status.idempotencyKey} />,
        }}
      />
    </Card>
  );
}
