-- The set-up of 0.1.3. Since the second release, only its error message has differed. Do not change this file.
CREATE TABLE IF NOT EXISTS palisade_floor (
    key TEXT PRIMARY KEY NOT NULL, floor INTEGER NOT NULL CHECK (typeof(floor) = 'integer'));
CREATE TABLE IF NOT EXISTS palisade_operation (
    resource TEXT NOT NULL, id TEXT NOT NULL, epoch INTEGER NOT NULL CHECK (typeof(epoch) = 'integer'),
    done_at TEXT NOT NULL DEFAULT current_timestamp, PRIMARY KEY (resource, id));

CREATE VIEW IF NOT EXISTS palisade_admit AS SELECT key, floor AS barrier, floor AS epoch FROM palisade_floor;
CREATE TRIGGER IF NOT EXISTS palisade_admit INSTEAD OF INSERT ON palisade_admit BEGIN
    INSERT INTO palisade_floor (key, floor) VALUES (NEW.key, NEW.barrier)
    ON CONFLICT (key) DO UPDATE SET floor = max(floor, excluded.floor) WHERE floor <= NEW.epoch;
    SELECT RAISE(ROLLBACK, 'superseded: the lock has a newer holder; do not retry')
    WHERE (SELECT floor FROM palisade_floor WHERE key = NEW.key) > NEW.epoch;
END;
