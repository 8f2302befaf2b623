import { useState } from 'preact/hooks';
import { utf8 } from '../../lib/bytes';
import { submitted, type Values } from '../../lib/form';
import { useTask } from '../../lib/hooks';
import type { Connection } from '../../lib/mqtt/connection';
import type { Message } from '../../lib/mqtt/packets';
import { Card } from '../../ui/Card';
import { Check, CodeArea, Field, Select } from '../../ui/Field';
import { Literal } from '../../ui/marks';
import { Failure } from '../../ui/Notice';
import { Table } from '../../ui/Table';

const QOS = ['0', '1', '2'].map((qos) => [qos, qos] as const);

export function Subscribe({ connection }: { connection: Connection }) {
  const task = useTask();
  const [granted, setGranted] = useState<{ filter: string; qos: number }[]>([]);
  const without = (filter: string) => granted.filter((other) => other.filter !== filter);

  async function add({ text }: Values) {
    const filter = text('filter');
    if (filter.startsWith('$share/'))
      throw new Error("A shared subscription would take messages from the share's members. Leave out $share/NAME/.");
    setGranted([...without(filter), { filter, qos: await connection.subscribe(filter, Number(text('qos'))) }]);
  }

  const remove = (filter: string) =>
    task.run(() => connection.unsubscribe(filter).then(() => setGranted(without(filter))));

  return (
    <Card title="Subscribe">
      <form class="inline-form" onSubmit={submitted((values) => task.run(() => add(values)))}>
        <Field label="Topic filter" name="filter" placeholder="devices/#" required />
        <Select label="QoS" name="qos" options={QOS} />
        <button aria-disabled={task.busy}>Subscribe</button>
      </form>
      <Failure error={task.error} />
      <Table
        label="Subscriptions"
        rows={granted}
        rowKey={({ filter }) => filter}
        empty="No subscriptions yet."
        columns={[
          { head: 'Filter', cell: ({ filter }) => <Literal text={filter} /> },
          { head: 'QoS', class: 'number', cell: ({ qos }) => qos },
          {
            head: 'Actions',
            class: 'actions',
            cell: ({ filter }) => (
              <button class="small" aria-label={`Unsubscribe from ${filter}`} onClick={() => remove(filter)}>
                Unsubscribe
              </button>
            ),
          },
        ]}
      />
    </Card>
  );
}

export function Publish({ connection, onSent }: { connection: Connection; onSent: (message: Message) => void }) {
  const task = useTask();
  // With QoS 0, the edge could not report a refusal.
  const [qos, setQos] = useState('1');

  async function send({ text, exact }: Values) {
    const message = {
      topic: text('topic'),
      payload: utf8(exact('payload')),
      qos: Number(qos),
      retain: !!text('retain'),
    };
    if (!/^[^+#]+$/.test(message.topic)) throw new Error('Enter a topic without the wildcards + and #.');
    await connection.publish(message);
    onSent(message);
  }

  return (
    <Card title="Publish">
      <form class="stack" onSubmit={submitted((values) => task.run(() => send(values)))}>
        <div class="inline-form">
          <Field label="Topic" name="topic" required />
          <Select label="QoS" options={QOS} value={qos} onValue={setQos} />
        </div>
        <CodeArea label="Payload" name="payload" rows={3} />
        <div class="card-head">
          <Check label="Retain" name="retain" hint="An empty payload deletes the retained message." />
          <button class="primary" aria-disabled={task.busy}>
            Publish
          </button>
        </div>
      </form>
      <Failure error={task.error} />
    </Card>
  );
}
