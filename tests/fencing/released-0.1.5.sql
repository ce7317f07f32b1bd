-- The output of 0.1.5 for --table report --key k --strict. Do not change this file.
-- Palisade's fence checks for PostgreSQL 14 or later. This is one statement, and you can apply it again.
-- It installs beside the table palisade_floor on the search path, or else in the current schema.
DO $migration$
DECLARE
    home name;
    other name;
    common regclass;
BEGIN
    -- Two sessions that create the same table collide, in spite of IF NOT EXISTS.
    PERFORM pg_advisory_xact_lock(hashtext('palisade_floor'));
    SELECT schemaname INTO home FROM pg_tables
    WHERE tablename = 'palisade_floor' AND schemaname = ANY (current_schemas(false))
    ORDER BY array_position(current_schemas(false), schemaname);
    -- Tenants may have their own floors. Two roles that can write one table may not.
    WITH writable AS MATERIALIZED (
        SELECT c.oid, relnamespace FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        WHERE relkind IN ('r', 'p', 'v', 'f') AND nspname !~ '^(pg_|information_schema$)'
          AND has_schema_privilege(n.oid, 'USAGE')
          AND (has_any_column_privilege(c.oid, 'INSERT, UPDATE') OR has_table_privilege(c.oid, 'DELETE, TRUNCATE')))
    SELECT schemaname, w.oid INTO other, common FROM pg_tables, writable w
    WHERE home IS NULL AND tablename = 'palisade_floor' AND tableowner <> current_user
      AND has_schema_privilege(tableowner, w.relnamespace, 'USAGE')
      AND (has_any_column_privilege(tableowner, w.oid, 'INSERT, UPDATE')
           OR has_table_privilege(tableowner, w.oid, 'DELETE, TRUNCATE'));
    IF FOUND THEN
        RAISE 'the schema % already has a palisade_floor, and all writers of a table must share one', other USING
            DETAIL = format('Both this role and the owner of that palisade_floor can write %s.', common),
            ERRCODE = 'PF409', HINT = 'Add that schema to this role''s search_path, and grant USAGE on the schema. '
            'For unrelated data, first run CREATE TABLE palisade_floor (key text PRIMARY KEY, floor bigint NOT NULL).';
    END IF;
    SELECT schemaname INTO other FROM pg_tables WHERE tablename = 'palisade_floor' AND schemaname IS DISTINCT FROM home;
    IF FOUND THEN
        RAISE WARNING 'the schema % has another palisade_floor, which these checks do not see', other;
    END IF;
    home := coalesce(home, current_schema(), 'public');
    SELECT tgrelid INTO common FROM pg_trigger t
    WHERE tgname = 'palisade_strict' AND tgfoid = to_regproc(quote_ident(home) || '.palisade_refuse')
      AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = t.tgrelid AND tgname = 'palisade_needs_floors');
    IF FOUND THEN
        RAISE 'one of Palisade''s tables was dropped, and the strict table % needs it', common USING ERRCODE = 'PF409',
            HINT = 'Restore it, or stop all writers. Then call palisade_unprotect, and protect the table again.';
    ELSIF to_regclass(quote_ident(home) || '.palisade_floor') IS NULL
          AND EXISTS (SELECT FROM pg_trigger WHERE tgfoid = to_regproc(quote_ident(home) || '.palisade_refuse')) THEN
        RAISE WARNING 'palisade_floor was dropped, so the protected tables accept replaced holders again';
    END IF;
    PERFORM set_config('client_min_messages', 'warning', true);

    -- @home is that schema. @keys is a setting that lists the keys which the transaction has passed there.
    EXECUTE replace(replace($objects$

CREATE TABLE IF NOT EXISTS @home.palisade_floor (key text PRIMARY KEY, floor bigint NOT NULL);
CREATE TABLE IF NOT EXISTS @home.palisade_operation (
    resource text, id text, epoch bigint NOT NULL, done_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (resource, id));

-- The cluster whose locks protect the strict tables, and the first epoch that it has shown here.
CREATE TABLE IF NOT EXISTS @home.palisade_cluster (one boolean PRIMARY KEY CHECK (one), id text, epoch bigint);

-- A transaction that does not raise its floor writes a row of palisade_writer. Raising the floor deletes those rows by
-- cascade. A cascade also finds rows that the snapshot hides, so a successor that has missed a commit gets 40001.
CREATE TABLE IF NOT EXISTS @home.palisade_term (key text PRIMARY KEY);
CREATE TABLE IF NOT EXISTS @home.palisade_writer (
    key text REFERENCES @home.palisade_term ON DELETE CASCADE, slot int, PRIMARY KEY (key, slot));

CREATE OR REPLACE FUNCTION @home.palisade_has_admitted(key text) RETURNS boolean LANGUAGE sql
RETURN strpos(current_setting('@keys', true) || E'\n', (E'\n' || key || E'\n') COLLATE "C") > 0 IS TRUE;

CREATE OR REPLACE FUNCTION @home.palisade_mark(key text) RETURNS text LANGUAGE sql
RETURN CASE WHEN NOT @home.palisade_has_admitted(key)
    THEN set_config('@keys', concat(current_setting('@keys', true), E'\n', key), true) END;

CREATE OR REPLACE FUNCTION @home.palisade_parse(fence text, OUT key text, OUT epoch bigint, OUT barrier bigint)
LANGUAGE plpgsql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    plain text := fence;
    numbers text;
BEGIN
    IF strpos(fence, '@') = 0 THEN
        SELECT convert_from(string_agg(CASE WHEN length(m[1]) = 3 THEN decode(right(m[1], 2), 'hex')
                                            ELSE convert_to(m[1], 'UTF8') END, '' ORDER BY n), 'UTF8')
        INTO plain FROM regexp_matches(fence, '%[0-9a-fA-F]{2}|.', 'g') WITH ORDINALITY AS t (m, n);
    END IF;
    IF plain ~ '^[^\n]+@[0-9]+/[0-9]+$' THEN
        numbers := split_part(plain, '@', -1);
        key := left(plain, -length(numbers) - 1);
        epoch := split_part(numbers, '/', 1);
        barrier := split_part(numbers, '/', 2);
    END IF;
    IF (barrier BETWEEN 1 AND epoch) IS NOT TRUE THEN
        RAISE 'invalid fence %', quote_nullable(fence)
            USING ERRCODE = 'PF400', HINT = 'Pass the lock''s fence unchanged, such as report@8/8.';
    END IF;
END $$;

-- Transactions that take turns write one row, so a transaction whose snapshot lacks the previous turn gets 40001.
-- In palisade_writer, the foreign key would make serializable transactions of neighboring keys conflict.
-- No lock's key has a line break, so this row is not the term of any key.
CREATE OR REPLACE FUNCTION @home.palisade_turn(lock_key text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF NOT @home.palisade_has_admitted(lock_key) THEN
        RAISE 'this transaction has not passed a fence of the lock %', lock_key USING ERRCODE = 'PF428';
    END IF;
    INSERT INTO @home.palisade_term VALUES (lock_key || E'\nturn') ON CONFLICT (key) DO UPDATE SET key = excluded.key;
END $$;

-- Programs that apply the rule themselves write palisade_floor exactly when they accept a fence, so that counts too.
CREATE OR REPLACE FUNCTION @home.palisade_floor_written() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    term tid;
BEGIN
    IF TG_WHEN = 'BEFORE' THEN
        -- Such a program joins the queue of palisade_admit, if anybody shares this floor.
        PERFORM pg_advisory_xact_lock(hashtextextended('@keys' || NEW.key, 0))
        WHERE EXISTS (SELECT FROM @home.palisade_writer WHERE key = NEW.key);
        RETURN NEW;
    END IF;
    -- The owner loads a dump, which has its own rows for palisade_term.
    IF TG_OP = 'INSERT' AND current_setting('palisade.unfenced', true) = 'on'
       AND current_setting('palisade.admitting', true) IS DISTINCT FROM 'on'
       AND pg_has_role(session_user, current_user, 'MEMBER') THEN
        RETURN NULL;
    END IF;
    IF TG_OP <> 'INSERT' AND NEW.floor IS DISTINCT FROM OLD.floor THEN
        -- A search by key would make serializable transactions of neighboring keys conflict.
        INSERT INTO @home.palisade_term VALUES (OLD.key)
        ON CONFLICT (key) DO UPDATE SET key = excluded.key RETURNING ctid INTO term;
        DELETE FROM @home.palisade_term WHERE ctid = term;
    END IF;
    IF TG_OP <> 'DELETE' THEN
        INSERT INTO @home.palisade_term VALUES (NEW.key) ON CONFLICT DO NOTHING;
        PERFORM @home.palisade_mark(NEW.key);
    ELSE
        DELETE FROM @home.palisade_term WHERE key = OLD.key || E'\nturn';
    END IF;
    -- Such a program expects 40001 if it has missed a turn, and a turn does not write the floor.
    IF NEW.floor = OLD.floor THEN
        PERFORM @home.palisade_turn(NEW.key);
    END IF;
    RETURN NULL;
END $$;

CREATE OR REPLACE FUNCTION @home.palisade_admit(fence text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    given record := @home.palisade_parse(fence);
    -- NULL takes no lock. Thousands of keys in one transaction would fill the server's lock table.
    queue bigint := CASE WHEN octet_length(current_setting('@keys', true)) > 2000 THEN NULL
                         ELSE hashtextextended('@keys' || given.key, 0) END;
    own_timeout text := current_setting('lock_timeout');
    own_slot int := pg_backend_pid() % 4096;
    seen bigint;
BEGIN
    IF own_timeout = '0' THEN PERFORM set_config('lock_timeout', '45s', true); END IF;
    PERFORM set_config('palisade.admitting', 'on', true);
    INSERT INTO @home.palisade_floor VALUES (given.key, given.barrier) ON CONFLICT DO NOTHING;
    -- The row lock gives safety. The advisory lock adds a fair queue, so a busy old holder cannot starve a new one.
    IF FOUND THEN
        PERFORM pg_advisory_xact_lock(queue);
    ELSE
        SELECT floor INTO STRICT seen FROM @home.palisade_floor WHERE key = given.key;
    END IF;
    IF seen < given.barrier THEN
        PERFORM pg_advisory_xact_lock(queue);
        UPDATE @home.palisade_floor SET floor = greatest(floor, given.barrier) WHERE key = given.key
        RETURNING floor INTO STRICT seen;
    ELSIF seen <= given.epoch THEN
        PERFORM pg_advisory_xact_lock_shared(queue);
        SELECT floor INTO STRICT seen FROM @home.palisade_floor WHERE key = given.key FOR SHARE;
        -- Each open transaction has its own slot, and a key's rows stay few however many connections come and go.
        WHILE NOT pg_try_advisory_xact_lock(hashtext('palisade_writer'), own_slot) LOOP
            own_slot := own_slot + 1;
        END LOOP;
        INSERT INTO @home.palisade_term VALUES (given.key) ON CONFLICT DO NOTHING;
        INSERT INTO @home.palisade_writer VALUES (given.key, own_slot)
        ON CONFLICT (key, slot) DO UPDATE SET slot = excluded.slot;
    END IF;
    IF given.epoch < seen THEN
        RAISE 'the fence % is superseded (the floor is %): the lock has a newer holder, or the cluster was created again',
            fence, seen USING ERRCODE = 'PF412', HINT = 'Stop the work, and do not retry with this fence.';
    END IF;
    PERFORM @home.palisade_mark(given.key),
        set_config('lock_timeout', own_timeout, true), set_config('palisade.admitting', '', true);
    -- Ends the transaction of a paused holder. Programs keep their long transactions until a table is protected.
    PERFORM set_config('idle_in_transaction_session_timeout', '30s', true)
    WHERE current_setting('idle_in_transaction_session_timeout') = '0' AND EXISTS (
        SELECT FROM pg_depend WHERE refclassid = 'pg_proc'::regclass AND refobjid = $n$@home.palisade_refuse$n$::regproc);
EXCEPTION WHEN lock_not_available THEN
    RAISE 'timed out behind an open transaction under the lock % (server process %)', given.key,
        (SELECT coalesce(string_agg(DISTINCT pid::text, ', '), 'unknown') FROM pg_locks
         WHERE locktype = 'advisory' AND granted AND (classid::bigint << 32 | objid::bigint) = queue
           AND database = (SELECT oid FROM pg_database WHERE datname = current_database()))
        USING ERRCODE = 'lock_not_available', HINT = 'If that holder is paused, end it with pg_terminate_backend.';
END $$;

-- Passes fences that are separated by line breaks, unless the transaction has already passed exactly these.
CREATE OR REPLACE FUNCTION @home.palisade_admit_all(fences text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('@keys_all', true) IS DISTINCT FROM fences THEN
        PERFORM @home.palisade_admit(fence) FROM unnest(string_to_array(fences, E'\n')) fence;
        PERFORM set_config('@keys_all', fences, true);
    END IF;
END $$;

-- Returns the 16 digits of a cluster ID. A format ID does not identify a cluster, so it counts as no ID.
CREATE OR REPLACE FUNCTION @home.palisade_cluster_id(given text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    given := lower(btrim(given, E' \t\r\n'));
    IF given !~ '^(|[0-9a-f]{32}|(|[0-9a-f]{32}-)[0-9a-f]{16})$' THEN
        RAISE 'invalid cluster ID %', quote_literal(given)
            USING ERRCODE = 'PF400', HINT = 'Give the 16 hexadecimal digits that `palisade status` prints.';
    END IF;
    RETURN CASE WHEN length(given) IN (16, 49) THEN right(given, 16) END;
END $$;

-- A takeover without its commit, for tests that run inside one transaction.
CREATE OR REPLACE FUNCTION @home.palisade_raise_floor(fence text, cluster text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM set_config('palisade.taking_over', coalesce(@home.palisade_cluster_id(cluster), '-'), true);
    PERFORM @home.palisade_admit(fence);
    PERFORM set_config('palisade.taking_over', '', true);
END $$;

-- Shuts out all previous holders. A procedure cannot commit inside a transaction, so no rollback can undo this.
CREATE OR REPLACE PROCEDURE @home.palisade_take_over(fence text, cluster text = NULL) LANGUAGE plpgsql AS $$
BEGIN
    -- A block with a handler can never commit, but the message shows whether the caller has a transaction.
    BEGIN
        COMMIT;
    EXCEPTION WHEN invalid_transaction_termination THEN
        IF SQLERRM = 'invalid transaction termination' THEN
            RAISE 'cannot take over inside a transaction' USING ERRCODE = 'invalid_transaction_termination',
                HINT = 'Send the CALL alone and in autocommit mode, after you take the lock and before you read.';
        END IF;
    END;
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    PERFORM @home.palisade_raise_floor(fence, cluster);
    COMMIT;
END $$;

CREATE OR REPLACE FUNCTION @home.palisade_first_time(fence text, resource text, operation text) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    -- In autocommit mode, the operation would be recorded without its write.
    IF NOT @home.palisade_has_admitted((@home.palisade_parse(fence)).key) THEN
        RAISE 'this transaction has not passed the fence %', fence
            USING ERRCODE = 'PF428', HINT = 'Call palisade_admit(fence) first, in the same transaction.';
    END IF;
    INSERT INTO @home.palisade_operation VALUES (resource, operation, (@home.palisade_parse(fence)).epoch)
    ON CONFLICT DO NOTHING;
    RETURN FOUND;
END $$;

-- Fires only for a write without a fence. The arguments are the key, the column, and whether to warn.
CREATE OR REPLACE FUNCTION @home.palisade_refuse() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    warns boolean := TG_ARGV[2];
    warned text := 'palisade.warned_' || TG_RELID;
    wanted text := TG_ARGV[0];
    message text;
BEGIN
    -- session_user, because a cascade runs as the table's owner.
    IF warns AND current_setting(warned, true) = 'on' OR current_setting('palisade.unfenced', true) = 'on'
       AND pg_has_role(session_user, (SELECT relowner FROM pg_class WHERE oid = TG_RELID), 'MEMBER') THEN
        RETURN NULL;
    END IF;
    IF TG_LEVEL = 'ROW' THEN
        wanted := coalesce(replace(wanted, '%s',
            CASE TG_NAME WHEN 'palisade_old' THEN to_jsonb(OLD) ELSE to_jsonb(NEW) END ->> TG_ARGV[1]), wanted);
    END IF;
    message := format('%s on %s needs a fence of the lock %s, but this transaction has passed %s',
        TG_OP, TG_RELID::regclass, wanted,
        coalesce('only' || nullif(left(replace(current_setting('@keys', true), E'\n', ' '), 200), ''), 'no fence'));
    IF NOT warns THEN
        RAISE '%', message USING ERRCODE = 'PF428', HINT = CASE TG_OP
            WHEN 'TRUNCATE' THEN 'For Django''s tests, add "palisade.django" to INSTALLED_APPS. '
            ELSE 'In Python, take the lock with fence_at=, and write through that object inside the `with` block, '
                'with a cursor from that block. Otherwise CALL palisade_take_over(fence) before you read, and begin '
                'each transaction that writes with palisade_admit(fence). ' END
            || 'To write without a lock, the table''s owner can run SET LOCAL palisade.unfenced = on.';
    END IF;
    RAISE WARNING '%', message USING ERRCODE = 'PF428',
        DETAIL = format('The role is %I, and the application is %L.', session_user, current_setting('application_name'));
    PERFORM set_config(warned, 'on', true);
    RETURN NULL;
END $$;

-- CASCADE removes the triggers that need a dropped table or column. A strict table must not go on without them.
CREATE OR REPLACE FUNCTION @home.palisade_check_floors(tab regclass) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = tab AND tgname = 'palisade_needs_floors') THEN
        RAISE 'one of Palisade''s tables was dropped, and the strict table % needs it', tab USING ERRCODE = 'PF409',
            HINT = 'Restore it, or stop all writers. Then call palisade_unprotect, and protect the table again.';
    ELSIF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = tab AND tgname IN ('palisade_old', 'palisade_new')) THEN
        RAISE 'the strict table % has lost its checks, because the column of its key was dropped', tab
            USING ERRCODE = 'PF409', HINT = 'Protect the table again, or call palisade_unprotect.';
    END IF;
    RETURN true;
END $$;

-- Lists the strict tables, each with a LIKE pattern for its keys. The pattern is the argument of a trigger, so it is
-- dumped, renamed and dropped with its table.
CREATE OR REPLACE FUNCTION @home.palisade_strict_tables(OUT tab regclass, OUT pattern text) RETURNS SETOF record
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN QUERY SELECT tgrelid::regclass, convert_from(substr(tgargs, 1, length(tgargs) - 1), getdatabaseencoding())
    FROM pg_depend JOIN pg_trigger t ON t.oid = objid
    WHERE refclassid = 'pg_proc'::regclass AND refobjid = $n$@home.palisade_check_floors$n$::regproc
      AND classid = 'pg_trigger'::regclass AND tgname = 'palisade_strict';
END $$;

-- The next two rules are triggers on palisade_floor, so they also bind the writers of earlier releases.
CREATE OR REPLACE FUNCTION @home.palisade_demand_takeover() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    needed_by regclass;
BEGIN
    IF NEW = OLD OR current_setting('palisade.unfenced', true) = 'on'
       AND pg_has_role(session_user, current_user, 'MEMBER') THEN
        RETURN NULL;
    END IF;
    SELECT tab INTO needed_by FROM @home.palisade_strict_tables() WHERE NEW.key LIKE pattern;
    IF FOUND THEN
        RAISE 'this holder of the lock % has not taken over %', NEW.key, needed_by USING ERRCODE = 'PF428',
            HINT = 'In Python, take the lock with fence_at=. Otherwise CALL palisade_take_over(fence) right after you '
            'take the lock. Do that before you read, because earlier reads can be out of date.';
    END IF;
    RETURN NULL;
END $$;

-- With the caller's enable_seqscan = off, the scan of one row would seem costly enough to be compiled at every call.
CREATE OR REPLACE FUNCTION @home.palisade_check_cluster() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = on AS $$
DECLARE
    given text := nullif(current_setting('palisade.taking_over'), '-');
    ours record;
BEGIN
    IF NOT EXISTS (SELECT FROM @home.palisade_strict_tables()) THEN
        RETURN NEW;
    END IF;
    LOOP
        SELECT id, epoch, true AS is_stored INTO ours FROM @home.palisade_cluster;
        IF NOT FOUND THEN
            -- The floors of earlier writers show which cluster has used the database so far.
            SELECT NULL::text AS id, max(floor) AS epoch, false AS is_stored INTO ours FROM @home.palisade_floor;
        END IF;
        -- Without two IDs, only a jump shows a restore. A restore's first epoch is the Unix time, times 2^20.
        IF coalesce(ours.id <> given, NEW.floor - ours.epoch > 1::bigint << 40) THEN
            RAISE 'the lock % comes from %, but this database belongs to %', NEW.key,
                coalesce('the cluster ' || given, 'a restored cluster'), coalesce('the cluster ' || ours.id, 'another')
                USING ERRCODE = 'PF409', HINT = format('Check the addresses of the cluster and the database. If the '
                'cluster was restored or created again, stop the old cluster''s writers, and run '
                'SELECT palisade_adopt(%L).', coalesce(given, 'CLUSTER_ID'));
        END IF;
        EXIT WHEN ours.is_stored AND ours.epoch IS NOT NULL AND (ours.id IS NOT NULL OR given IS NULL);
        INSERT INTO @home.palisade_cluster AS c VALUES (true, given, greatest(ours.epoch, NEW.floor))
        ON CONFLICT (one) DO UPDATE SET id = coalesce(c.id, excluded.id), epoch = coalesce(c.epoch, excluded.epoch);
    END LOOP;
    RETURN NEW;
END $$;

-- Gives the strict tables to another cluster. A strict key without a floor accepts nobody until the next takeover.
CREATE OR REPLACE FUNCTION @home.palisade_adopt(cluster text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '45s' AS $$
BEGIN
    IF @home.palisade_cluster_id(cluster) IS NULL THEN
        RAISE 'invalid cluster ID %', quote_nullable(cluster)
            USING ERRCODE = 'PF400', HINT = 'Give the 16 hexadecimal digits that `palisade status` prints.';
    END IF;
    LOCK @home.palisade_floor IN EXCLUSIVE MODE;
    DELETE FROM @home.palisade_floor WHERE key LIKE ANY (ARRAY(SELECT pattern FROM @home.palisade_strict_tables()));
    INSERT INTO @home.palisade_cluster VALUES (true, @home.palisade_cluster_id(cluster), NULL)
    ON CONFLICT (one) DO UPDATE SET id = excluded.id, epoch = NULL;
END $$;

CREATE OR REPLACE FUNCTION @home.palisade_make_strict(tab regclass, key text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM pg_advisory_xact_lock(hashtext('palisade_floor'));
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = $n$@home.palisade_floor$n$::regclass
                                            AND tgname = 'palisade_demand') THEN
        CREATE OR REPLACE TRIGGER palisade_demand AFTER INSERT OR UPDATE ON @home.palisade_floor FOR EACH ROW
        WHEN (coalesce(current_setting('palisade.taking_over', true), '') = '')
        EXECUTE FUNCTION @home.palisade_demand_takeover();
        CREATE OR REPLACE TRIGGER palisade_cluster BEFORE INSERT ON @home.palisade_floor FOR EACH ROW
        WHEN (current_setting('palisade.taking_over', true) <> '') EXECUTE FUNCTION @home.palisade_check_cluster();
    END IF;
    -- Neither trigger ever fires. They name palisade_refuse, so that the palisade_unprotect of 0.1.4 drops them too.
    EXECUTE format($t$CREATE OR REPLACE TRIGGER palisade_strict BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON %s
        WHEN (NOT @home.palisade_check_floors(%1$L)) EXECUTE FUNCTION @home.palisade_refuse(%L)$t$, tab,
        replace(regexp_replace(key, E'[%_\\\\]', E'\\\\\\&', 'g'), E'\\%s', '%'));
    -- DROP TABLE refuses to drop a table that this condition names.
    EXECUTE format($t$CREATE OR REPLACE TRIGGER palisade_needs_floors BEFORE TRUNCATE ON %s WHEN (%s)
        EXECUTE FUNCTION @home.palisade_refuse()$t$, tab,
        (SELECT string_agg(format('%L::regclass IS NULL', $n$@home.palisade_$n$ || part), ' OR ')
         FROM unnest('{floor,operation,term,writer,cluster}'::text[]) part));
END $$;

-- palisade_protect_table('report', 'db/report'), or palisade_protect_table('orders', 'order/%s', 'id').
-- The check is in WHEN, so an accepted row queues no trigger, and a renamed column is followed.
CREATE OR REPLACE FUNCTION @home.palisade_protect_table(
    tab regclass, key text, col name = NULL, operations text = 'insert, update, delete', mode text = 'strict')
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    template constant text := $t$CREATE OR REPLACE TRIGGER palisade_%s %s ON %s FOR EACH %s
        WHEN (NOT @home.palisade_has_admitted(%s)) EXECUTE FUNCTION @home.palisade_refuse(%L, %L, %L)$t$;
    kind regtype := (SELECT atttypid FROM pg_attribute WHERE attrelid = tab AND attname = col);
    -- The text of a date must not depend on DateStyle.
    as_text text := CASE WHEN kind IN ('date', 'timestamp') THEN $t$to_jsonb(%s.%I) #>> '{}'$t$ ELSE '%s.%I::text' END;
    chosen text[] := array_remove(regexp_split_to_array(upper(operations), '[, ]+'), '');
    warn boolean := mode = 'warn';
    was_strict boolean := EXISTS (SELECT FROM pg_trigger WHERE tgrelid = tab AND tgname = 'palisade_strict');
    side text; events text; part regclass; is_partition boolean; writer text;
BEGIN
    IF (key <> '' AND (strpos(key, '%s') > 0) = (col IS NOT NULL)) IS NOT TRUE THEN
        RAISE 'invalid key % for %', quote_nullable(key), tab USING ERRCODE = 'PF400',
            HINT = 'Give the key of one lock, or a key with %s and the column whose value replaces %s.';
    ELSIF col IS NOT NULL AND kind IS NULL THEN
        RAISE '% has no column %', tab, col USING ERRCODE = 'PF400', HINT = 'Give the exact name, without quotes.';
    ELSIF kind = 'timestamptz'::regtype THEN
        RAISE 'the text of the column % depends on the time zone', col
            USING ERRCODE = 'PF400', HINT = 'Choose another column.';
    ELSIF (mode IN ('strict', 'lenient', 'warn')) IS NOT TRUE THEN
        RAISE 'invalid mode %', quote_nullable(mode) USING ERRCODE = 'PF400', HINT = 'Choose strict, lenient or warn.';
    ELSIF warn AND was_strict THEN
        RAISE 'the strict table % cannot only warn', tab
            USING ERRCODE = 'PF400', HINT = 'Call palisade_unprotect first.';
    ELSIF (chosen <> '{}' AND chosen <@ '{INSERT,UPDATE,DELETE}') IS NOT TRUE THEN
        RAISE 'invalid operations %', quote_nullable(operations)
            USING ERRCODE = 'PF400', HINT = 'List some of insert, update and delete. TRUNCATE counts as delete.';
    ELSIF 'UPDATE' = ANY (chosen) AND 'DELETE' <> ALL (chosen) AND pg_partition_root(tab) IS NOT NULL THEN
        RAISE 'an update that moves a row to another partition of % would need no fence', tab
            USING ERRCODE = 'PF400', HINT = 'Add delete to the operations.';
    END IF;
    -- A table stays strict, because it is often protected again by a command that lacks the option.
    IF mode = 'strict' OR was_strict THEN
        PERFORM @home.palisade_make_strict(tab, key);
    END IF;
    FOR part, is_partition IN
        WITH RECURSIVE tree (id) AS (SELECT tab::oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = id)
        SELECT id, relispartition AND id <> tab FROM tree JOIN pg_class ON oid = id
    LOOP
        FOR side, events IN
            SELECT name, string_agg(event, ' OR ') FILTER (WHERE event = ANY (chosen))
            FROM (VALUES ('truncate', 'DELETE'), ('old', 'UPDATE'), ('old', 'DELETE'),
                         ('new', 'INSERT'), ('new', 'UPDATE')) AS t (name, event)
            -- A partition inherits the triggers for rows.
            WHERE name = 'truncate' OR NOT is_partition GROUP BY name
        LOOP
            IF events IS NULL THEN
                CONTINUE WHEN NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = part AND tgname = 'palisade_' || side);
                EXECUTE format('DROP TRIGGER palisade_%s ON %s', side, part);
            ELSIF side = 'truncate' THEN
                EXECUTE format(template, side, 'BEFORE TRUNCATE', part, 'STATEMENT',
                    CASE WHEN col IS NULL THEN quote_literal(key) ELSE 'NULL' END, key, '', warn);
            ELSE
                EXECUTE format(template, side, 'AFTER ' || events, part, 'ROW',
                    CASE WHEN col IS NULL THEN quote_literal(key)
                    ELSE format('replace(%L, %L, (%s) COLLATE "C")', key, '%s', format(as_text, side, col)) END,
                    key, coalesce(col, ''), warn);
            END IF;
        END LOOP;
    END LOOP;
    -- Whoever may write the table may pass a fence.
    FOR writer IN
        SELECT DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
        FROM pg_class JOIN pg_attribute ON attrelid = oid,
            aclexplode(coalesce(relacl, acldefault('r', relowner)) || attacl)
        WHERE oid = tab AND privilege_type IN ('INSERT', 'UPDATE', 'DELETE')
          AND has_function_privilege($n$@home.palisade_admit(text)$n$, 'EXECUTE WITH GRANT OPTION')
    LOOP
        EXECUTE $t$GRANT EXECUTE ON FUNCTION @home.palisade_admit(text), @home.palisade_first_time TO $t$ || writer;
    END LOOP;
END $$;

-- Further arguments would make calls ambiguous after the migration of 0.1.4 has been applied again.
CREATE OR REPLACE FUNCTION @home.palisade_protect(tab regclass, key text, col name = NULL, warn boolean = false)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM @home.palisade_protect_table(tab, key, col,
        mode => CASE warn WHEN true THEN 'warn' WHEN false THEN 'lenient' END);
END $$;

CREATE OR REPLACE FUNCTION @home.palisade_unprotect(tab regclass) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    own name;
BEGIN
    FOR own IN SELECT tgname FROM pg_trigger WHERE tgrelid = tab AND tgfoid = $n$@home.palisade_refuse$n$::regproc LOOP
        EXECUTE format('DROP TRIGGER %I ON %s', own, tab);
    END LOOP;
    PERFORM @home.palisade_unprotect(inhrelid) FROM pg_inherits WHERE inhparent = tab;
END $$;

-- A role that may call palisade_admit needs no further grant.
GRANT EXECUTE ON ROUTINE @home.palisade_has_admitted, @home.palisade_turn, @home.palisade_admit_all,
    @home.palisade_take_over, @home.palisade_raise_floor, @home.palisade_cluster_id, @home.palisade_protect_table,
    @home.palisade_check_floors TO PUBLIC;

-- These steps run only once, so that a later run neither waits for writers nor takes a permission back.
DO $$ BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = $n$@home.palisade_floor$n$::regclass
                                            AND tgname = 'palisade_written') THEN
        CREATE OR REPLACE TRIGGER palisade_queue BEFORE INSERT ON @home.palisade_floor FOR EACH ROW
        WHEN (current_setting('palisade.admitting', true) IS DISTINCT FROM 'on')
        EXECUTE FUNCTION @home.palisade_floor_written();
        CREATE OR REPLACE TRIGGER palisade_written AFTER INSERT OR UPDATE OR DELETE ON @home.palisade_floor FOR EACH ROW
        EXECUTE FUNCTION @home.palisade_floor_written();
        REVOKE ALL ON FUNCTION @home.palisade_admit(text), @home.palisade_first_time, @home.palisade_mark,
            @home.palisade_floor_written FROM PUBLIC;
    END IF;
    -- The deprecated form, whose callers expect the transactions of one key to take turns.
    -- The function of 0.1.4 is replaced, but an application's own function is kept.
    IF to_regprocedure($n$@home.palisade_admit(text, bigint, bigint)$n$) IS NULL
       OR replace(pg_get_function_sqlbody(to_regprocedure($n$@home.palisade_admit(text, bigint, bigint)$n$)),
                  $n$ @home.$n$, ' ') = $n$RETURN palisade_admit(format('%s@%s/%s'::text, lock_key, epoch, barrier))$n$
    THEN
        CREATE OR REPLACE FUNCTION @home.palisade_admit(lock_key text, barrier bigint, epoch bigint) RETURNS void
        LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $f$
        BEGIN
            -- Each barrier has its own queue, which comes before the check. So this wait has no timeout, and a
            -- successor waits only for the transaction whose turn it is. The row alone orders a transaction that has
            -- too many keys for the lock table, or that has passed this key and so may block the head of the queue.
            PERFORM pg_advisory_xact_lock(hashtextextended('@keys' || lock_key, barrier))
            WHERE (octet_length(current_setting('@keys', true)) > 2000
                   OR @home.palisade_has_admitted(lock_key)) IS NOT TRUE;
            PERFORM @home.palisade_admit(format('%s@%s/%s', lock_key, epoch, barrier));
            PERFORM @home.palisade_turn(lock_key);
        END $f$;
    END IF;
END $$;

    $objects$, '@keys', 'palisade.keys_' || to_hex(hashtext(home))), '@home', quote_ident(home));
END $migration$;

SELECT palisade_protect_table('report', 'k', NULL, operations => 'insert, update, delete', mode => 'strict');
