-- The output of 0.1.4 and 0.1.5. Do not change this file.
-- Palisade's fence checks for SQLite 3.24 or later. You can apply this migration again.
CREATE TABLE IF NOT EXISTS palisade_floor (
    key TEXT PRIMARY KEY NOT NULL, floor INTEGER NOT NULL CHECK (typeof(floor) = 'integer'));
CREATE TABLE IF NOT EXISTS palisade_operation (
    resource TEXT NOT NULL, id TEXT NOT NULL, epoch INTEGER NOT NULL CHECK (typeof(epoch) = 'integer'),
    done_at TEXT NOT NULL DEFAULT current_timestamp, PRIMARY KEY (resource, id));

CREATE VIEW IF NOT EXISTS palisade_admit AS SELECT key, floor AS barrier, floor AS epoch FROM palisade_floor;
CREATE TRIGGER IF NOT EXISTS palisade_admit INSTEAD OF INSERT ON palisade_admit BEGIN
    INSERT INTO palisade_floor (key, floor) VALUES (NEW.key, NEW.barrier)
    ON CONFLICT (key) DO UPDATE SET floor = max(floor, excluded.floor) WHERE floor <= NEW.epoch;
    SELECT RAISE(ROLLBACK, 'superseded: the lock has a newer holder, or the cluster was created again; do not retry')
    WHERE (SELECT floor FROM palisade_floor WHERE key = NEW.key) > NEW.epoch;
END;

CREATE VIEW IF NOT EXISTS palisade_fence AS SELECT NULL AS fence WHERE 0;
CREATE TRIGGER IF NOT EXISTS palisade_fence INSTEAD OF INSERT ON palisade_fence BEGIN
    INSERT INTO palisade_admit SELECT
        CASE WHEN head GLOB '?*@' AND NEW.fence = head || epoch || '/' || barrier AND barrier BETWEEN 1 AND epoch
            THEN substr(head, 1, length(head) - 1)
            ELSE RAISE(ROLLBACK, 'invalid fence; pass the fence of an ASCII key unchanged, such as report@8/8') END,
        barrier, epoch
    FROM (SELECT head,
              CAST(substr(NEW.fence, length(head) + 1) AS INTEGER) AS epoch,
              CAST(substr(NEW.fence, length(rtrim(NEW.fence, '0123456789')) + 1) AS INTEGER) AS barrier
          FROM (SELECT rtrim(NEW.fence, '0123456789/') AS head));
END;
