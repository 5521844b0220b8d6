-- Version 4. Instances of version 3 go on working on it. Run this after `sqlite-3.sql`.
-- `postgres-4.sql` explains the trigger, which keeps the key of an expired refusal, and the index, which refuses erased keys.
CREATE TRIGGER IF NOT EXISTS leasehold_once_remember_refusal AFTER DELETE ON leasehold_once
WHEN OLD.expires_at_ms <= CAST(unixepoch('subsec') * 1000 AS INTEGER)
    AND OLD.state = 'FAILED' AND OLD.effect IS NULL AND OLD.step IS NOT 'DATABASE'
BEGIN
    INSERT INTO leasehold_once (work, scope, key, signature, state, created_at_ms, due_at_ms, expires_at_ms,
        lease, token, leased_until_ms, request)
    SELECT OLD.work, OLD.scope, OLD.key, OLD.signature, OLD.state, OLD.created_at_ms, at_ms, at_ms, '', 0, 0, ''
    FROM (SELECT 100000000000000 + MIN(OLD.due_at_ms % 100000000000000, OLD.expires_at_ms) AS at_ms);
END;
CREATE UNIQUE INDEX IF NOT EXISTS leasehold_once_hash ON leasehold_once (lease) WHERE substr(lease, 1, 5) = 'hash:';
