-- Version 3. Instances of version 2 go on working on it. Run this after `sqlite.sql` or `sqlite-2.sql`.
-- `postgres-3.sql` explains the trigger, which keeps the key of an expired request that took effect.
CREATE TRIGGER IF NOT EXISTS leasehold_once_remember AFTER DELETE ON leasehold_once
WHEN OLD.expires_at_ms <= CAST(unixepoch('subsec') * 1000 AS INTEGER) AND (OLD.state = 'COMPLETED' OR OLD.effect IS NOT NULL)
BEGIN
    INSERT INTO leasehold_once (work, scope, key, signature, state, effect, created_at_ms, due_at_ms, expires_at_ms,
        lease, token, leased_until_ms, request)
    SELECT OLD.work, OLD.scope, OLD.key, OLD.signature, OLD.state, 'null', OLD.created_at_ms, at_ms, at_ms, '', 0, 0, ''
    FROM (SELECT 100000000000000 + MIN(OLD.due_at_ms % 100000000000000, OLD.expires_at_ms) AS at_ms);
END;
