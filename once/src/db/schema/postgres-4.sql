-- Version 4. Instances of version 3 go on working on it. It adds a trigger and an index, and changes no column.
-- When an expired refusal is deleted, its key stays, as in version 3 for a request that took effect. The message may
-- return when the order has been paid under another key. The step 'DATABASE' marks a refusal that is to be forgotten.
CREATE OR REPLACE FUNCTION leasehold_once_remember_refusal() RETURNS TRIGGER LANGUAGE plpgsql AS $$
BEGIN
    -- The session's search path may lead to the table of another schema.
    EXECUTE format(
        'INSERT INTO %s (work, scope, key, signature, state, created_at_ms, due_at_ms, expires_at_ms,
             lease, token, leased_until_ms, request)
         VALUES ($1, $2, $3, $4, $5, $6, $7, $7, '''', 0, 0, '''')', CAST(TG_RELID AS REGCLASS))
    USING OLD.work, OLD.scope, OLD.key, OLD.signature, OLD.state, OLD.created_at_ms,
        100000000000000 + LEAST(OLD.due_at_ms % 100000000000000, OLD.expires_at_ms);
    RETURN NULL;
END $$;
DO $$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('leasehold_once') AND tgname = 'leasehold_once_remember_refusal') THEN
        CREATE TRIGGER leasehold_once_remember_refusal AFTER DELETE ON leasehold_once FOR EACH ROW
        WHEN (OLD.expires_at_ms <= CAST(EXTRACT(EPOCH FROM statement_timestamp()) * 1000 AS BIGINT)
            AND OLD.state = 'FAILED' AND OLD.effect IS NULL AND OLD.step IS DISTINCT FROM 'DATABASE')
        EXECUTE FUNCTION leasehold_once_remember_refusal();
    END IF;
END $$;
-- A new record has the hash of its key in `lease`, and so has what remains of an erased one. So an erased key cannot be
-- recorded again. Earlier versions write no such value.
CREATE UNIQUE INDEX IF NOT EXISTS leasehold_once_hash ON leasehold_once (lease) WHERE substr(lease, 1, 5) = 'hash:';
