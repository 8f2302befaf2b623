import { useState } from 'preact/hooks';
import { useSession } from '../../lib/session';
import { Action } from '../../ui/Action';
import { Card } from '../../ui/Card';
import { Field } from '../../ui/Field';
import type { Draft } from './draft';
import { loadTemplates, setTemplate } from './storage';

export function Templates({ draft, onUse }: { draft: Draft; onUse: (template: Draft) => void }) {
  const { app } = useSession();
  const [templates, setTemplates] = useState(() => loadTemplates(app));

  async function change(name: string, template?: Draft): Promise<string> {
    if (!name) throw new Error('Enter a name.');
    setTemplate(app, name, template);
    setTemplates(loadTemplates(app));
    return `The template ${name} was ${template ? 'saved' : 'removed'}.`;
  }

  const save = (
    <Action
      label="Save as template"
      look="small"
      title="Save as template"
      confirm="Save"
      run={(values) => change(values.text('name'), draft)}
    >
      <p>A template holds the whole draft except its date. It stays in this browser, even after you log out.</p>
      <Field label="Name" name="name" required hint="A template with the same name is replaced." />
    </Action>
  );
  return (
    <Card title="Templates" aside={save}>
      {[...templates].sort().map(([name, template]) => (
        <div key={name} class="template">
          <bdi>{name}</bdi>
          <button class="small" aria-label={`Use ${name}`} onClick={() => onUse(template)}>
            Use
          </button>
          <Action
            label="Remove"
            name={`Remove ${name}`}
            look="small"
            title={`Remove ${name}?`}
            confirm="Remove"
            danger
            run={() => change(name)}
          >
            <p>The template will be deleted from this browser.</p>
          </Action>
        </div>
      ))}
    </Card>
  );
}
