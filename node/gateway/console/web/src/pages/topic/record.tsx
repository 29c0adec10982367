// One record, with its key, value and headers.

import type { VNode } from 'preact';
import { useApi } from '../../api';
import { CloseButton, Dialog } from '../../components/action';
import { ContentView, Headers, Preview } from '../../components/message';
import { Loaded } from '../../components/page';
import { Facts } from '../../components/text';
import { time } from '../../format';
import type { TopicRecord } from '../../generated/responses';
import { href, hrefWith, navigate } from '../../router';

/** Longer keys do not fit on one line. */
const SHORT_KEY_BYTES = 24;

interface RecordDialogProps {
  name: string;
  /** `PARTITION-OFFSET` */
  address: string;
  uncommitted?: string;
}

export function RecordDialog({ name, address, uncommitted }: RecordDialogProps): VNode {
  const [partition, offset] = address.split('-');
  const params = { name, partition, offset, uncommitted };
  const state = useApi<TopicRecord>('topic/record', params, { intervalMs: 0 });
  const id = `${name}/${partition}/${offset}`;
  const close = (): void => navigate(hrefWith({ record: null }), { replace: true });
  return (
    <Dialog title={`Record ${id}`} onClose={close}>
      <Loaded state={state}>
        {({ time_ms, key, value, headers = [] }) => {
          const isLong = key !== null && (key.bytes > SHORT_KEY_BYTES || key.format !== 'text');
          return (
            <div class="topic-record">
              <Facts
                facts={[
                  ['Time', time(time_ms)],
                  ['Key', isLong ? undefined : <Preview content={key} absent="none" />],
                  ['History', <a href={href('/messages', { id })}>See who has read it</a>],
                ]}
              />
              {isLong && (
                <>
                  <h3>Key</h3>
                  <ContentView
                    label="Key"
                    content={key}
                    download={href('/api/topic/download', { ...params, key: true })}
                    fileName={`${name}-${address}-key`}
                  />
                </>
              )}
              <h3>Value</h3>
              <ContentView
                label="Value"
                content={value}
                download={href('/api/topic/download', params)}
                fileName={`${name}-${address}`}
              />
              <h3>Headers</h3>
              <Headers headers={headers} />
            </div>
          );
        }}
      </Loaded>
      <div class="actions">
        <CloseButton />
      </div>
    </Dialog>
  );
}
