-- The tables of the first release, and of create_tables in Python up to 0.1.3. Do not change this file.
CREATE TABLE IF NOT EXISTS palisade_floor (key text PRIMARY KEY, floor bigint NOT NULL);
CREATE TABLE IF NOT EXISTS palisade_operation (
    resource text, id text, epoch bigint NOT NULL, done_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (resource, id));
