import type { UserRecord as Stored } from '../../api/types';
import { capitalised, count } from '../../lib/format';
import { languageName } from '../../lib/language';
import { Card } from '../../ui/Card';
import { Facts } from '../../ui/Facts';
import { Tags } from '../terminals/parts';

export function UserRecord({ record }: { record: Stored }) {
  const { language, timeZone, quietHours, devices } = record;
  const unset = <span class="muted">Each device's own</span>;
  return (
    <Card title="Record">
      <Facts
        of={{
          Tags: <Tags terminal={record} />,
          Language: language ? `${languageName(language)} · ${language}` : unset,
          'Time zone': timeZone || unset,
          'Quiet hours': capitalised(quietHours) || unset,
          Devices: count(devices),
        }}
      />
      <small class="foot">These values replace a device's own for as long as the user is signed in on it.</small>
    </Card>
  );
}
