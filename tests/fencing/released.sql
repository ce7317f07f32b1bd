-- The set-up of releases up to 0.1.3. Do not change this file.
CREATE TABLE IF NOT EXISTS palisade_floor (key text PRIMARY KEY, floor bigint NOT NULL);
CREATE TABLE IF NOT EXISTS palisade_operation (
    resource text, id text, epoch bigint NOT NULL, done_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (resource, id));

CREATE OR REPLACE FUNCTION palisade_admit(lock_key text, barrier bigint, epoch bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO palisade_floor AS f (key, floor) VALUES (lock_key, barrier)
    ON CONFLICT (key) DO UPDATE SET floor = greatest(f.floor, excluded.floor) WHERE f.floor <= epoch;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'superseded: % has a newer holder; do not retry', lock_key USING ERRCODE = 'PF412';
    END IF;
END $$;
