import { useState } from 'preact/hooks';
import { answer, api } from '../../api/client';
import type { Finding } from '../../api/types';
import { capitalised, nodesInWords } from '../../lib/format';
import { usePoll, type Polled } from '../../lib/poll';
import { Card } from '../../ui/Card';
import { Export } from '../../ui/Export';
import { Badge } from '../../ui/marks';
import { Loaded, Words } from '../../ui/Notice';
import { Table } from '../../ui/Table';

/** More findings would push the overview's charts off the screen. */
const FIRST = 3;

export const useDiagnosis = () => usePoll((signal) => answer(api.GET('/v1/diagnosis', { signal })), [], 10_000);

/** Every finding of `carillon doctor`. */
export function Findings({ from }: { from: Polled<{ findings: Finding[] }> }) {
  return (
    <Card
      title="Findings"
      aside={
        from.data && (
          <Export
            name="findings"
            look="small"
            columns={['severity', 'code', 'nodes', 'what', 'advice']}
            from={from.data.findings}
          />
        )
      }
    >
      <Loaded from={from}>{({ findings }) => <FindingsTable findings={findings} />}</Loaded>
    </Card>
  );
}

/** The problems and warnings, the most severe first. */
export function UrgentFindings() {
  const diagnosis = useDiagnosis();
  const [all, setAll] = useState(false);
  const urgent = diagnosis.data?.findings.filter(({ severity }) => severity !== 'note') ?? [];
  return (
    <Card
      title="Findings"
      aside={
        urgent.length > FIRST ? (
          <button class="small" aria-expanded={all} onClick={() => setAll(!all)}>
            {all ? 'Fewer findings' : `All ${urgent.length} findings`}
          </button>
        ) : (
          diagnosis.data &&
          !diagnosis.error &&
          urgent.length === 0 && <Badge tone="good">No problems or warnings</Badge>
        )
      }
    >
      <Loaded from={diagnosis}>
        {() => urgent.length > 0 && <FindingsTable findings={all ? urgent : urgent.slice(0, FIRST)} />}
      </Loaded>
    </Card>
  );
}

function FindingsTable({ findings }: { findings: Finding[] }) {
  return (
    <Table
      label="Findings"
      rows={findings}
      rowKey={({ code, nodes, what }) => `${code} ${nodes} ${what}`}
      empty="All nodes were checked, and no problems were found."
      columns={[
        {
          head: 'Severity',
          class: 'tight',
          cell: ({ severity }) => (
            <Badge tone={severity === 'problem' ? 'bad' : severity === 'warning' ? 'warn' : 'plain'}>
              {capitalised(severity)}
            </Badge>
          ),
        },
        {
          head: 'Finding and advice',
          cell: ({ code, nodes, what, advice }) => (
            <>
              <p>
                {nodes.length > 0 && <strong>{capitalised(nodesInWords(nodes))}: </strong>}
                <Words text={what} /> <Badge tone="plain">{code}</Badge>
              </p>
              <p class="muted">
                <Words text={advice} />
              </p>
            </>
          ),
        },
      ]}
    />
  );
}
