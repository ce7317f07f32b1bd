-- Palisade's fence checks for SQLite 3.24 or later. You can apply this migration again.
DROP VIEW IF EXISTS palisade_fence;
DROP VIEW IF EXISTS palisade_admit;
DROP VIEW IF EXISTS palisade_take_over;
DROP VIEW IF EXISTS palisade_adopt;
DROP VIEW IF EXISTS palisade_parse;
DROP VIEW IF EXISTS palisade_rule;
DROP VIEW IF EXISTS palisade_check_names;

CREATE TABLE IF NOT EXISTS palisade_floor (
    key TEXT PRIMARY KEY NOT NULL, floor INTEGER NOT NULL CHECK (typeof(floor) = 'integer'));
CREATE TABLE IF NOT EXISTS palisade_operation (
    resource TEXT NOT NULL, id TEXT NOT NULL, epoch INTEGER NOT NULL CHECK (typeof(epoch) = 'integer'),
    done_at TEXT NOT NULL DEFAULT current_timestamp, PRIMARY KEY (resource, id));
-- The cluster whose locks protect this database.
CREATE TABLE IF NOT EXISTS palisade_cluster (one INTEGER PRIMARY KEY CHECK (one = 1), id TEXT NOT NULL);
-- This table is empty between statements, so a row of palisade_pass can never be committed.
CREATE TABLE IF NOT EXISTS palisade_step (key TEXT PRIMARY KEY);
-- The keys whose fences the open transaction has passed.
CREATE TABLE IF NOT EXISTS palisade_pass (
    key TEXT PRIMARY KEY REFERENCES palisade_step ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED);

CREATE TRIGGER IF NOT EXISTS palisade_first AFTER INSERT ON palisade_floor
WHEN NOT EXISTS (SELECT 1 FROM palisade_step) BEGIN
    SELECT RAISE(ROLLBACK, 'only a takeover can raise a floor; use fence_at, or INSERT INTO palisade_take_over');
END;
CREATE TRIGGER IF NOT EXISTS palisade_raised AFTER UPDATE ON palisade_floor
WHEN NEW.floor > OLD.floor AND NOT EXISTS (SELECT 1 FROM palisade_step) BEGIN
    SELECT RAISE(ROLLBACK, 'only a takeover can raise a floor; use fence_at, or INSERT INTO palisade_take_over');
END;

-- Each view is a procedure, which an insert calls. Here, a row with a cluster takes over, and any other row checks.
CREATE VIEW palisade_rule AS SELECT NULL AS key, NULL AS barrier, NULL AS epoch, NULL AS cluster WHERE 0;
CREATE TRIGGER palisade_rule INSTEAD OF INSERT ON palisade_rule BEGIN
    INSERT INTO palisade_step VALUES (NEW.key);
    INSERT INTO palisade_cluster SELECT 1, NEW.cluster WHERE NEW.cluster NOT NULL ON CONFLICT DO NOTHING;
    SELECT RAISE(ROLLBACK,
    'this database belongs to another cluster; if that was replaced, INSERT INTO palisade_adopt VALUES (''CLUSTER_ID'')'
    ) FROM palisade_cluster WHERE id <> NEW.cluster;
    INSERT INTO palisade_floor SELECT NEW.key, NEW.barrier WHERE NEW.cluster NOT NULL
    ON CONFLICT (key) DO UPDATE SET floor = max(floor, excluded.floor);
    SELECT RAISE(ROLLBACK, 'superseded: the lock has a newer holder; do not retry')
    FROM palisade_floor WHERE key = NEW.key AND floor > NEW.epoch;
    SELECT RAISE(ROLLBACK,
        'this holder has not taken over; take the lock with fence_at, or INSERT INTO palisade_take_over before you read'
    ) WHERE NOT EXISTS (SELECT 1 FROM palisade_floor WHERE key = NEW.key AND floor BETWEEN NEW.barrier AND NEW.epoch);
    -- The cascade removes this row only if foreign keys are on.
    INSERT INTO palisade_pass SELECT NEW.key WHERE NEW.cluster IS NULL ON CONFLICT DO NOTHING;
    DELETE FROM palisade_step;
    SELECT RAISE(ROLLBACK, 'a fence needs foreign keys; run PRAGMA foreign_keys = ON before the transaction begins')
    FROM palisade_pass WHERE key = NEW.key;
    INSERT INTO palisade_pass SELECT NEW.key WHERE NEW.cluster IS NULL;
END;

CREATE VIEW palisade_parse AS SELECT NULL AS fence, NULL AS cluster WHERE 0;
CREATE TRIGGER palisade_parse INSTEAD OF INSERT ON palisade_parse BEGIN
    INSERT INTO palisade_rule SELECT
        CASE WHEN head GLOB '?*@' AND plain = head || epoch || '/' || barrier AND barrier BETWEEN 1 AND epoch
            THEN substr(head, 1, length(head) - 1)
            ELSE RAISE(ROLLBACK, 'invalid fence; pass the fence unchanged, such as report@8/8') END,
        barrier, epoch, NEW.cluster
    FROM (SELECT plain, head,
              CAST(substr(plain, length(head) + 1) AS INTEGER) AS epoch,
              CAST(substr(plain, length(rtrim(plain, '0123456789')) + 1) AS INTEGER) AS barrier
          FROM (SELECT plain, rtrim(plain, '0123456789/') AS head
                FROM (SELECT CASE WHEN instr(NEW.fence, '@') THEN NEW.fence ELSE (
        -- A fence without @ is percent-encoded UTF-8. Each round reads a byte, adds the previous byte to a code point,
        -- and appends the previous code point if that is complete.
        WITH RECURSIVE decoding (rest, byte, point, done) AS (
            SELECT NEW.fence || '.', NULL, NULL, '' UNION ALL
            SELECT CASE WHEN rest GLOB '%[0-9A-Fa-f][0-9A-Fa-f]*' THEN substr(rest, 4)
                        WHEN rest GLOB '[ -$&-~]*' THEN substr(rest, 2) END,
                CASE WHEN rest NOT GLOB '%*' THEN unicode(rest)
                     ELSE 16 * instr('123456789ABCDEF', upper(substr(rest, 2, 1)))
                             + instr('123456789ABCDEF', upper(substr(rest, 3, 1))) END,
                CASE WHEN byte < 128 THEN byte WHEN byte < 192 THEN point * 64 + byte - 128
                     WHEN byte < 224 THEN byte - 192 ELSE byte % 16 END,
                CASE WHEN point IS NULL OR byte BETWEEN 128 AND 191 THEN done ELSE done || char(point) END
            FROM decoding WHERE rest <> '')
        SELECT done || char(point) FROM decoding WHERE rest = '') END AS plain)));
END;

-- Shuts out all previous holders.
CREATE VIEW palisade_take_over AS SELECT NULL AS fence, NULL AS cluster WHERE 0;
CREATE TRIGGER palisade_take_over INSTEAD OF INSERT ON palisade_take_over BEGIN
    SELECT RAISE(ROLLBACK, 'missing or invalid cluster ID; give the 16 digits that palisade status prints')
    WHERE length(NEW.cluster) IS NOT 16 OR NEW.cluster GLOB '*[^0-9A-Fa-f]*';
    INSERT INTO palisade_parse VALUES (NEW.fence, lower(NEW.cluster));
END;

-- Lets the transaction write under this fence. The transaction must end with DELETE FROM palisade_pass.
CREATE VIEW palisade_fence AS SELECT NULL AS fence WHERE 0;
CREATE TRIGGER palisade_fence INSTEAD OF INSERT ON palisade_fence BEGIN
    INSERT INTO palisade_parse VALUES (NEW.fence, NULL);
END;

-- Gives the database to another cluster. A key without a floor accepts nobody until the next takeover.
CREATE VIEW palisade_adopt AS SELECT NULL AS cluster WHERE 0;
CREATE TRIGGER palisade_adopt INSTEAD OF INSERT ON palisade_adopt BEGIN
    SELECT RAISE(ROLLBACK, 'missing or invalid cluster ID; give the 16 digits that palisade status prints')
    WHERE length(NEW.cluster) IS NOT 16 OR NEW.cluster GLOB '*[^0-9A-Fa-f]*';
    DELETE FROM palisade_floor;
    DELETE FROM palisade_cluster;
    INSERT INTO palisade_cluster VALUES (1, lower(NEW.cluster));
END;

-- Triggers keep their names when their table is renamed, so protecting one table could drop those of another.
CREATE VIEW palisade_check_names AS SELECT NULL AS name, NULL AS old_name WHERE 0;
CREATE TRIGGER palisade_check_names INSTEAD OF INSERT ON palisade_check_names BEGIN
    SELECT RAISE(ROLLBACK, 'a protected table was renamed; first protect that table with --renamed-from OLD_NAME')
    FROM sqlite_master WHERE type = 'trigger' AND name GLOB 'palisade_[iud]_*'
    AND (lower(tbl_name) = lower(NEW.name)) <> (lower(substr(name, 12)) IN (lower(NEW.name), lower(NEW.old_name)));
END;
