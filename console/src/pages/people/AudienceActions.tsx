import { useState } from 'preact/hooks';
import { answer, api } from '../../api/client';
import type { SavedAudience } from '../../api/types';
import { withBareTags } from '../../lib/audience';
import type { Values } from '../../lib/form';
import { justBefore } from '../../lib/prefix';
import { useSession } from '../../lib/session';
import { Action } from '../../ui/Action';
import { AudienceBuilder } from '../../ui/AudienceBuilder';
import { AudienceInput } from '../../ui/AudienceInput';
import { Field } from '../../ui/Field';
import { Reach, useReach } from '../compose/Reach';

function Definition({ expression }: { expression: string }) {
  const [value, setValue] = useState(expression);
  return (
    <>
      <AudienceInput label="Audience" name="expression" required value={value} onValue={setValue} />
      <AudienceBuilder value={value} onValue={setValue} isSaved />
      <Reach {...useReach(value)} ignoreOptOut />
    </>
  );
}

async function readExpression(app: string, name: string) {
  const { audiences } = await answer(api.GET('/v1/audiences', { params: { query: { app, after: justBefore(name) } } }));
  return audiences.find((audience) => audience.name === name)?.expression;
}

/** Edits an audience, or creates one. */
export function SaveAudience({ audience }: { audience?: SavedAudience }) {
  const { app } = useSession();

  async function run(values: Values, headers: HeadersInit): Promise<string> {
    const name = audience?.name ?? values.text('name');
    if (!audience && (await readExpression(app, name)))
      throw new Error('An audience of this name exists already. Edit that audience instead.');
    const body = { app, audience: { expression: withBareTags(values.text('expression')) } };
    await api.PUT('/v1/audiences/{name}', { params: { path: { name } }, headers, body });
    return `The audience ${name} was saved.`;
  }

  const title = audience ? `Edit ${audience.name}` : 'New audience';
  return (
    <Action
      label={audience ? 'Edit' : title}
      name={title}
      look={audience ? 'small' : 'primary'}
      title={title}
      confirm="Save"
      replaces={audience && { shown: audience.expression, read: () => readExpression(app, audience.name) }}
      run={run}
    >
      {!audience && <Field label="Name" name="name" required hint="Use a-z, 0-9, - and _." />}
      <Definition expression={audience?.expression ?? ''} />
    </Action>
  );
}

export function RemoveAudience({ name }: { name: string }) {
  const { app } = useSession();
  const run = () =>
    api
      .DELETE('/v1/audiences/{name}', { params: { path: { name }, query: { app } } })
      .then(() => `The audience ${name} was removed.`);
  return (
    <Action
      label="Remove"
      name={`Remove ${name}`}
      look="small"
      title={`Remove ${name}?`}
      confirm="Remove"
      danger
      run={run}
    >
      <p>New pushes that name it will be refused, and scheduled ones with a late audience will go to nobody.</p>
    </Action>
  );
}
