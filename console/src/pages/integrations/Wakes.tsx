import type { WakeService } from '../../api/types';
import { capitalised, plural } from '../../lib/format';
import { usePoll } from '../../lib/poll';
import { useSession } from '../../lib/session';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { Badge, Literal, Literals } from '../../ui/marks';
import { Empty, Loaded, Notice, Words } from '../../ui/Notice';
import { Page } from '../../ui/Page';
import { readWakes, RemoveAccount, SERVICES, SetAccount, SetOrigins, type Service } from './WakeActions';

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

function Account({ service, account }: { service: Service; account?: WakeService }) {
  const { may } = useSession();
  const isFailing = !!account && account.failures !== '0';
  const details = Object.entries(account?.details ?? {})
    .sort()
    .map(([name, value]) => [capitalised(name.replaceAll('_', ' ')), <Literal text={value} />]);
  return (
    <Card
      title={SERVICES[service]}
      aside={account && <Badge tone={isFailing ? 'bad' : 'plain'}>{isFailing ? 'Failing' : 'No known failure'}</Badge>}
    >
      {account ? (
        <Facts
          of={{
            ...Object.fromEntries(details),
            Failed: isFailing && `${plural(account.failures, 'time')} in a row`,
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
