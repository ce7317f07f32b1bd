-- The output of 0.2.0 for --table report --key k. Do not change this file.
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
        RAISE 'one of Palisade''s tables was dropped, and the protected table % needs it', common
            USING ERRCODE = 'PF409',
            HINT = 'Restore it, or stop all writers. Then call palisade_unprotect, and protect the table again.';
    END IF;
    PERFORM set_config('client_min_messages', 'warning', true);

    -- @home is that schema. @keys is a setting that lists the keys which the transaction has passed there.
    -- @advice says how to take over.
    EXECUTE replace(replace(replace($objects$

CREATE TABLE IF NOT EXISTS @home.palisade_floor (key text PRIMARY KEY, floor bigint NOT NULL);
CREATE TABLE IF NOT EXISTS @home.palisade_operation (
    resource text, id text, epoch bigint NOT NULL, done_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (resource, id));

-- The cluster whose locks protect this schema. Only the migration of 0.1.5, which is the way back, uses epoch.
CREATE TABLE IF NOT EXISTS @home.palisade_cluster (one boolean PRIMARY KEY CHECK (one), id text, epoch bigint);
-- The grants that have taken over. Each fenced transaction locks the row of its grant.
CREATE TABLE IF NOT EXISTS @home.palisade_holder (
    key text, epoch bigint, since timestamptz NOT NULL, PRIMARY KEY (key, epoch));
-- One row for each key whose transactions take turns.
CREATE TABLE IF NOT EXISTS @home.palisade_term (key text PRIMARY KEY);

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

-- Makes the transactions of one key take turns. A transaction whose snapshot lacks the previous turn gets 40001.
CREATE OR REPLACE FUNCTION @home.palisade_turn(lock_key text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF NOT @home.palisade_has_admitted(lock_key) THEN
        RAISE 'this transaction has not passed a fence of the lock %', lock_key USING ERRCODE = 'PF428';
    END IF;
    INSERT INTO @home.palisade_term VALUES (lock_key) ON CONFLICT (key) DO UPDATE SET key = excluded.key;
END $$;

-- Only a takeover sets a floor. The owner can still load a dump, and delete a floor.
CREATE OR REPLACE FUNCTION @home.palisade_floor_written() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
BEGIN
    IF TG_OP = 'DELETE' THEN
        DELETE FROM @home.palisade_holder WHERE key = OLD.key;
        DELETE FROM @home.palisade_term WHERE key = OLD.key;
    ELSIF (current_setting('palisade.taking_over', true) <> ''
           OR current_setting('palisade.unfenced', true) = 'on' AND pg_has_role(session_user, current_user, 'MEMBER'))
          IS NOT TRUE THEN
        RAISE 'only a takeover can set the floor of the lock %', NEW.key USING ERRCODE = 'PF428', HINT = @advice;
    END IF;
    RETURN NULL;
END $$;

CREATE OR REPLACE FUNCTION @home.palisade_refuse_stale(fence text, lock_key text, epoch bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    seen bigint := (SELECT floor FROM @home.palisade_floor WHERE key = lock_key);
BEGIN
    IF epoch < seen THEN
        RAISE 'the fence % is superseded (the floor is %): the lock has a newer holder', fence, seen
            USING ERRCODE = 'PF412', HINT = 'Stop the work, and do not retry with this fence.';
    END IF;
END $$;

-- Lets the transaction write under this fence. It changes no row.
-- Without enable_seqscan = off, a connection would keep the plan that it made while the tables were small.
CREATE OR REPLACE FUNCTION @home.palisade_admit(fence text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    given record := @home.palisade_parse(fence);
    taken timestamptz;
BEGIN
    -- The floor keeps a replaced holder from locking its row again, which would starve the takeover.
    SELECT since INTO taken FROM @home.palisade_holder WHERE key = given.key AND epoch = given.epoch
        AND given.epoch >= (SELECT floor FROM @home.palisade_floor WHERE key = given.key) FOR KEY SHARE;
    -- At read committed, only its start time shows that a transaction may have read before the takeover.
    -- A takeover in the future means that the server's clock was set back, or that the row is from another server.
    IF taken IS NULL OR taken > now() AND taken <= clock_timestamp() THEN
        PERFORM @home.palisade_refuse_stale(fence, given.key, given.epoch);
        RAISE 'the holder % had not taken over when this transaction began', fence
            USING ERRCODE = 'PF428', HINT = @advice || ' Begin the transaction after the takeover.';
    END IF;
    PERFORM @home.palisade_mark(given.key);
    -- Ends the transaction of a paused holder. Programs keep their long transactions until a table is protected.
    PERFORM set_config('idle_in_transaction_session_timeout', '30s', true)
    WHERE current_setting('idle_in_transaction_session_timeout') = '0' AND EXISTS (
        SELECT FROM pg_depend
        WHERE refclassid = 'pg_proc'::regclass AND refobjid = $n$@home.palisade_refuse$n$::regproc);
END $$;

-- Passes fences that are separated by line breaks, unless the transaction has already passed exactly these.
CREATE OR REPLACE FUNCTION @home.palisade_admit_all(fences text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('@keys_all', true) IS DISTINCT FROM fences THEN
        PERFORM @home.palisade_admit(fence) FROM unnest(string_to_array(fences, E'\n')) fence;
        PERFORM set_config('@keys_all', fences, true);
    END IF;
END $$;

-- Returns the 16 digits of a cluster ID. A format ID does not identify a cluster.
CREATE OR REPLACE FUNCTION @home.palisade_cluster_id(given text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    given := lower(btrim(given, E' \t\r\n'));
    IF (given ~ '^(|[0-9a-f]{32}-)[0-9a-f]{16}$') IS NOT TRUE THEN
        RAISE 'missing or invalid cluster ID %', quote_nullable(given) USING ERRCODE = 'PF400',
            HINT = 'A cluster ID has 16 hexadecimal digits, and `palisade status` prints it. ' || @advice;
    END IF;
    RETURN right(given, 16);
END $$;

-- The first half of a takeover. After its commit, no previous holder can begin a fenced transaction.
CREATE OR REPLACE FUNCTION @home.palisade_shut_out(fence text, cluster text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    given record := @home.palisade_parse(fence);
    theirs text := @home.palisade_cluster_id(cluster);
    ours text;
BEGIN
    IF NOT has_function_privilege(coalesce(nullif(current_setting('role'), 'none'), session_user),
                                  $n$@home.palisade_admit(text)$n$, 'EXECUTE') THEN
        RAISE 'permission denied for function palisade_admit' USING ERRCODE = 'insufficient_privilege';
    END IF;
    -- The floor comes before the cluster, so that palisade_adopt cannot come between them.
    PERFORM set_config('palisade.taking_over', theirs, true);
    INSERT INTO @home.palisade_floor VALUES (given.key, given.barrier) ON CONFLICT DO NOTHING;
    UPDATE @home.palisade_floor SET floor = given.barrier WHERE key = given.key AND floor < given.barrier;
    PERFORM set_config('palisade.taking_over', '', true);
    INSERT INTO @home.palisade_cluster VALUES (true, theirs) ON CONFLICT DO NOTHING;
    SELECT id INTO STRICT ours FROM @home.palisade_cluster WHERE one;
    IF ours <> theirs THEN
        RAISE 'the lock % comes from the cluster %, but this database belongs to the cluster %', given.key, theirs, ours
            USING ERRCODE = 'PF409', HINT = format('Check the addresses of the cluster and the database. If the '
            'cluster was restored or created again, stop the old cluster''s writers, and run '
            'SELECT palisade_adopt(%L).', theirs);
    END IF;
    PERFORM @home.palisade_refuse_stale(fence, given.key, given.epoch);
END $$;

-- The second half waits for the open transactions of ended grants, but not for those of current shared holders.
CREATE OR REPLACE FUNCTION @home.palisade_enter(fence text, cluster text, in_test boolean) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    given record := @home.palisade_parse(fence);
BEGIN
    PERFORM @home.palisade_shut_out(fence, cluster);
    DELETE FROM @home.palisade_holder WHERE key = given.key AND epoch < given.barrier;
    INSERT INTO @home.palisade_holder
    VALUES (given.key, given.epoch, CASE WHEN in_test THEN now() ELSE clock_timestamp() END) ON CONFLICT DO NOTHING;
EXCEPTION WHEN lock_not_available THEN
    RAISE 'timed out behind an open transaction under the lock % (server process %)', given.key,
        (SELECT coalesce(string_agg(DISTINCT pid::text, ', '), 'unknown')
         FROM pg_locks own JOIN pg_locks held USING (pid)
         WHERE held.relation = $n$@home.palisade_holder$n$::regclass AND own.granted AND age(own.transactionid) > 0
           AND held.database = (SELECT oid FROM pg_database WHERE datname = current_database()))
        USING ERRCODE = 'lock_not_available', HINT = 'Each listed process had a fenced transaction open throughout '
        'the wait, possibly under another lock. End a paused holder with pg_terminate_backend.';
END $$;

-- A takeover without its commits, for tests that run inside one transaction.
CREATE OR REPLACE FUNCTION @home.palisade_raise_floor(fence text, cluster text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM @home.palisade_enter(fence, cluster, true);
END $$;

-- Shuts out all previous holders. A procedure cannot commit inside a transaction, so no rollback can undo this.
-- The default makes a call without a cluster ID fail with a hint.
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
    PERFORM set_config('lock_timeout', '45s', true) WHERE current_setting('lock_timeout') = '0';
    PERFORM @home.palisade_shut_out(fence, cluster);
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    PERFORM set_config('lock_timeout', '45s', true) WHERE current_setting('lock_timeout') = '0';
    PERFORM @home.palisade_enter(fence, cluster, false);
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
        RAISE '%', message USING ERRCODE = 'PF428', HINT = @advice
            || ' Each transaction that writes must begin with SELECT palisade_admit(fence).'
            ' To write without a lock, the table''s owner can run SET LOCAL palisade.unfenced = on.'
            || CASE TG_OP WHEN 'TRUNCATE' THEN ' For Django''s tests, add "palisade.django" to INSTALLED_APPS.'
               ELSE '' END;
    END IF;
    RAISE WARNING '%', message USING ERRCODE = 'PF428',
        DETAIL = format('The role is %I, and the application is %L.',
            session_user, current_setting('application_name'));
    PERFORM set_config(warned, 'on', true);
    RETURN NULL;
END $$;

-- CASCADE removes the triggers that need a dropped table or column. A protected table must not go on without them.
CREATE OR REPLACE FUNCTION @home.palisade_check_floors(tab regclass) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = tab AND tgname = 'palisade_needs_floors') THEN
        RAISE 'one of Palisade''s tables was dropped, and the protected table % needs it', tab USING ERRCODE = 'PF409',
            HINT = 'Restore it, or stop all writers. Then call palisade_unprotect, and protect the table again.';
    ELSIF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = tab AND tgname IN ('palisade_old', 'palisade_new')) THEN
        RAISE 'the protected table % has lost its checks, because the column of its key was dropped', tab
            USING ERRCODE = 'PF409', HINT = 'Protect the table again, or call palisade_unprotect.';
    END IF;
    RETURN true;
END $$;

-- Gives the schema to another cluster. A key without a floor accepts nobody until the next takeover.
CREATE OR REPLACE FUNCTION @home.palisade_adopt(cluster text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET lock_timeout = '45s' AS $$
BEGIN
    LOCK @home.palisade_floor, @home.palisade_holder IN EXCLUSIVE MODE;
    DELETE FROM @home.palisade_holder;
    DELETE FROM @home.palisade_floor;
    INSERT INTO @home.palisade_cluster VALUES (true, @home.palisade_cluster_id(cluster))
    ON CONFLICT (one) DO UPDATE SET id = excluded.id, epoch = NULL;
END $$;

-- Makes a protected table depend on Palisade's tables.
CREATE OR REPLACE FUNCTION @home.palisade_pin_tables(tab regclass) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    -- Neither trigger ever fires. They name palisade_refuse, so that palisade_unprotect finds them.
    -- After a return to 0.1.5, the argument says which keys need a takeover.
    EXECUTE format($t$CREATE OR REPLACE TRIGGER palisade_strict BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON %s
        WHEN (NOT @home.palisade_check_floors(%1$L)) EXECUTE FUNCTION @home.palisade_refuse('%%')$t$, tab);
    -- DROP TABLE refuses to drop a table that this condition names.
    EXECUTE format($t$CREATE OR REPLACE TRIGGER palisade_needs_floors BEFORE TRUNCATE ON %s WHEN (%s)
        EXECUTE FUNCTION @home.palisade_refuse()$t$, tab,
        (SELECT string_agg(format('%L::regclass IS NULL', $n$@home.palisade_$n$ || part), ' OR ')
         FROM unnest('{floor,operation,term,holder,cluster}'::text[]) part));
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
    -- Saved migrations can say lenient, which means strict.
    ELSIF (mode IN ('strict', 'lenient', 'warn')) IS NOT TRUE THEN
        RAISE 'invalid mode %', quote_nullable(mode) USING ERRCODE = 'PF400', HINT = 'Choose strict or warn.';
    ELSIF warn AND EXISTS (SELECT FROM pg_trigger WHERE tgrelid = tab AND tgname = 'palisade_strict') THEN
        RAISE 'the protected table % cannot only warn', tab
            USING ERRCODE = 'PF400', HINT = 'Call palisade_unprotect first.';
    ELSIF (chosen <> '{}' AND chosen <@ '{INSERT,UPDATE,DELETE}') IS NOT TRUE THEN
        RAISE 'invalid operations %', quote_nullable(operations)
            USING ERRCODE = 'PF400', HINT = 'List some of insert, update and delete. TRUNCATE counts as delete.';
    ELSIF 'UPDATE' = ANY (chosen) AND 'DELETE' <> ALL (chosen) AND pg_partition_root(tab) IS NOT NULL THEN
        RAISE 'an update that moves a row to another partition of % would need no fence', tab
            USING ERRCODE = 'PF400', HINT = 'Add delete to the operations.';
    END IF;
    IF NOT warn THEN
        PERFORM @home.palisade_pin_tables(tab);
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

CREATE OR REPLACE FUNCTION @home.palisade_protect(tab regclass, key text, col name = NULL, warn boolean = false)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM @home.palisade_protect_table(tab, key, col,
        mode => CASE warn WHEN true THEN 'warn' WHEN false THEN 'strict' END);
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
    @home.palisade_check_floors, @home.palisade_shut_out, @home.palisade_enter TO PUBLIC;

-- These steps run only once, so that a later run neither waits for writers nor takes a permission back.
DO $$
DECLARE
    is_new boolean := NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = $n$@home.palisade_floor$n$::regclass
                                                           AND tgname = 'palisade_written');
BEGIN
    IF is_new THEN
        CREATE TRIGGER palisade_written AFTER INSERT OR UPDATE OR DELETE ON @home.palisade_floor FOR EACH ROW
        EXECUTE FUNCTION @home.palisade_floor_written();
        REVOKE ALL ON FUNCTION @home.palisade_admit(text), @home.palisade_first_time, @home.palisade_mark,
            @home.palisade_floor_written FROM PUBLIC;
    END IF;
    -- Migrates a database of 0.1.5 or earlier. The holder that has set a floor can finish its work.
    IF is_new OR to_regclass($n$@home.palisade_writer$n$) IS NOT NULL THEN
        LOCK @home.palisade_floor;
        DELETE FROM @home.palisade_holder;
        INSERT INTO @home.palisade_holder SELECT key, floor, '-infinity' FROM @home.palisade_floor;
        DELETE FROM @home.palisade_cluster WHERE id IS NULL;
        -- The last argument of a trigger says whether the table only warns.
        PERFORM @home.palisade_pin_tables(tgrelid) FROM pg_trigger
        WHERE tgfoid = $n$@home.palisade_refuse$n$::regproc AND tgparentid = 0 AND tgname <> 'palisade_truncate'
          AND encode(tgargs, 'escape') !~ E'\\\\000(t|true)\\\\000$' GROUP BY tgrelid;
        DROP TABLE IF EXISTS @home.palisade_writer;
        DELETE FROM @home.palisade_term;
        DROP TRIGGER IF EXISTS palisade_queue ON @home.palisade_floor;
        DROP TRIGGER IF EXISTS palisade_demand ON @home.palisade_floor;
        DROP TRIGGER IF EXISTS palisade_cluster ON @home.palisade_floor;
        DROP FUNCTION IF EXISTS @home.palisade_admit(text, bigint, bigint), @home.palisade_demand_takeover,
            @home.palisade_check_cluster, @home.palisade_strict_tables, @home.palisade_make_strict;
    END IF;
END $$;

    $objects$, '@advice', quote_literal('Take the lock with fence_at, or CALL palisade_take_over(fence, cluster_id) '
        'before you read. A script gets these values in PALISADE_FENCE and PALISADE_FENCE_CLUSTER.')),
        '@keys', 'palisade.keys_' || to_hex(hashtext(home))), '@home', quote_ident(home));
END $migration$;

SELECT palisade_protect_table('report', 'k', NULL, operations => 'insert, update, delete', mode => 'strict');
