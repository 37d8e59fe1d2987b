CREATE TABLE outbox_event (
  id uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  aggregate_id text,
  event_type text NOT NULL DEFAULT '',
  payload jsonb,
  status text NOT NULL DEFAULT 'PENDING',
  created_at timestamptz NOT NULL DEFAULT now(),
  locked_at timestamptz,
  published_at timestamptz,
  seq bigint GENERATED ALWAYS AS IDENTITY,
  claim text,
  attempts integer NOT NULL DEFAULT 0,
  next_at timestamptz NOT NULL DEFAULT now(),
  last_error text
);
CREATE INDEX ON outbox_event (seq) WHERE status = 'PENDING';
CREATE INDEX ON outbox_event (aggregate_id, seq) WHERE status IN ('PENDING', 'PUBLISHING');
CREATE INDEX ON outbox_event (locked_at) WHERE status = 'PUBLISHING';
CREATE INDEX ON outbox_event (published_at) WHERE status = 'PUBLISHED';
CREATE INDEX ON outbox_event (seq) WHERE status = 'PARKED';

CREATE TABLE processed_event (
  event_id text NOT NULL,
  consumer_id text NOT NULL,
  processed_at timestamptz NOT NULL DEFAULT now(),
  digest bytea,
  PRIMARY KEY (event_id, consumer_id)
);
CREATE INDEX ON processed_event (consumer_id, processed_at);
