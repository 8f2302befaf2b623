import type { WakeService } from '../../api/types';
import { readWakes } from '../../api/wakes';
import { capitalised, plural } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { visible } from '../../lib/text';
import { pausesInWords, SERVICES, WAKE_CHOICES_LEVEL, type Service } from '../../lib/wakes';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { Badge, Literal, Literals } from '../../ui/marks';
import { Empty, Loaded, Notice, Words } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { RemoveAccount, SetAccount, SetOrigins, SwitchDefaultWake, wakesByDefault } from './WakeActions';

export function Wakes() {
  const { app, may } = useSession();
  const polled = usePoll((signal) => readWakes(app, signal), [], 5000);
  return (
    <Page title="Wake services" lead={`The push services through which ${app} reaches sleeping phones and browsers.`}>
      <Loaded from={polled}>
        {({ services, origins, paused }) => (
          <>
            {paused && (
              <Notice tone="warn">
                <Words text="No wakes are sent, because a restore has paused them. See `carillon cluster status`." />
              </Notice>
            )}
            <div class="columns">
              {(Object.keys(SERVICES) as Service[]).map((service) => (
                <Account
                  key={service}
                  service={service}
                  account={services.find((account) => account.service === service)}
                />
              ))}
              <DefaultWake />
              <Card title="Web origins">
                <p class="muted">The sites whose pages may call the app's inboxes.</p>
                <Literals texts={origins} />
                {may.administer && (
                  <div class="row end foot">
                    <SetOrigins origins={origins} />
                  </div>
                )}
              </Card>
            </div>
          </>
        )}
      </Loaded>
    </Page>
  );
}

function DefaultWake() {
  const { app, may, caller } = useSession();
  const polled = usePoll((signal) => wakesByDefault(app, signal), [], 5000);
  const isOn = polled.data;
  return (
    <Card
      title="Waking by default"
      aside={isOn !== undefined && <Badge tone={isOn ? 'good' : 'plain'}>{isOn ? 'On' : 'Off'}</Badge>}
    >
      <p class="muted">
        Whether a notification from a back-end or the command line wakes sleeping devices if it does not say. Compose
        has its own checkbox.
      </p>
      <Loaded from={polled}>
        {(isOn) =>
          may.administer &&
          caller.level >= WAKE_CHOICES_LEVEL && (
            <div class="row end foot">
              <SwitchDefaultWake isOn={isOn} />
            </div>
          )
        }
      </Loaded>
    </Card>
  );
}

function Account({ service, account }: { service: Service; account?: WakeService }) {
  const { may } = useSession();
  const isFailing = !!account && account.failures !== '0';
  const pauses = pausesInWords(account);
  const trouble = pauses.length ? 'Paused' : isFailing && 'Failing';
  const details = Object.entries(account?.details ?? {})
    .sort()
    .map(([name, value]) => [
      capitalised(name.replaceAll('_', ' ')),
      name === 'channels' ? <Literals texts={value.split(' ')} /> : <Literal text={value} />,
    ]);
  return (
    <Card
      title={SERVICES[service]}
      aside={account && <Badge tone={trouble ? 'bad' : 'plain'}>{trouble || 'No known failure'}</Badge>}
    >
      {account ? (
        <Facts
          of={{
            ...Object.fromEntries(details),
            Failed: isFailing && `${plural(account.failures, 'time')} in a row`,
            Pauses: visible(pauses.join(' ')),
            'Last error': account.lastError && <Words text={account.lastError} />,
          }}
        />
      ) : (
        <Empty>No account is set.</Empty>
      )}
      {may.administer && (
        <div class="row end foot">
          {account && <RemoveAccount service={service} />}
          <SetAccount service={service} details={account?.details} />
        </div>
      )}
    </Card>
  );
}
