-- Version 3. Instances of version 2 go on working on it.
-- `create_tables` runs each part up to an empty line in its own transaction, as for version 2.
-- When an expired request that took effect is deleted, its key stays, so that the request never runs again. This is a
-- trigger, because every instance deletes expired requests, whatever its release.
-- The empty `request` marks a remembered key. Its `due_at_ms` and `expires_at_ms` are the time when the request finished,
-- plus 10^14: no instance finds it expired, and the index of expired requests finds the oldest keys.
CREATE OR REPLACE FUNCTION leasehold_once_remember() RETURNS TRIGGER LANGUAGE plpgsql AS $$
BEGIN
    -- The session's search path may lead to the table of another schema.
    EXECUTE format(
        'INSERT INTO %s (work, scope, key, signature, state, effect, created_at_ms, due_at_ms, expires_at_ms,
             lease, token, leased_until_ms, request)
         VALUES ($1, $2, $3, $4, $5, ''null'', $6, $7, $7, '''', 0, 0, '''')', CAST(TG_RELID AS REGCLASS))
    USING OLD.work, OLD.scope, OLD.key, OLD.signature, OLD.state, OLD.created_at_ms,
        100000000000000 + LEAST(OLD.due_at_ms % 100000000000000, OLD.expires_at_ms);
    RETURN NULL;
END $$;
DO $$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('leasehold_once') AND tgname = 'leasehold_once_remember') THEN
        CREATE TRIGGER leasehold_once_remember AFTER DELETE ON leasehold_once FOR EACH ROW
        WHEN (OLD.expires_at_ms <= CAST(EXTRACT(EPOCH FROM statement_timestamp()) * 1000 AS BIGINT)
            AND (OLD.state = 'COMPLETED' OR OLD.effect IS NOT NULL))
        EXECUTE FUNCTION leasehold_once_remember();
    END IF;
END $$;

-- Only relays of version 1 read this column, so they fail from now on. They would send new events under another key.
ALTER TABLE leasehold_outbox DROP COLUMN IF EXISTS xid;
