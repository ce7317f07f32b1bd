-- The output of 0.2.0 for --table report --key k. Do not change this file.
DELIMITER //
-- Palisade's fence checks for MySQL and MariaDB. You can apply this migration again.
-- A procedure cannot be replaced without losing its grants, so only those that need no grant are ever replaced.
CREATE PROCEDURE IF NOT EXISTS palisade_check_floors()
BEGIN
    -- palisade_adopt shows that this database has had floors.
    IF EXISTS (SELECT 1 FROM information_schema.routines
               WHERE routine_schema = database() AND routine_name = 'palisade_adopt')
       AND NOT EXISTS (SELECT 1 FROM information_schema.tables
                       WHERE table_schema = database() AND table_name = 'palisade_floor') THEN
        SIGNAL SQLSTATE 'PF409' SET MESSAGE_TEXT =
            'palisade_floor was dropped; restore it, or stop all writers and run DROP PROCEDURE palisade_adopt';
    END IF;
END //
CALL palisade_check_floors() //

-- Keys are binary, because the default collations would give "a" and "A" one floor.
CREATE TABLE IF NOT EXISTS palisade_floor (`key` varbinary(512) PRIMARY KEY, floor bigint NOT NULL) ENGINE = InnoDB //
-- The cluster whose locks protect this database. The column epoch is unused.
CREATE TABLE IF NOT EXISTS palisade_cluster (one boolean PRIMARY KEY, id varbinary(16), epoch bigint) ENGINE = InnoDB //
-- A trigger cannot send a warning to the client, so writes without a fence are listed here in the mode that only warns.
CREATE TABLE IF NOT EXISTS palisade_warning (
    table_name varchar(64), connection_id bigint unsigned, user text NOT NULL, seen_at datetime NOT NULL,
    PRIMARY KEY (table_name, connection_id)) ENGINE = InnoDB CHARACTER SET utf8mb4 //

-- Earlier releases made these. A table whose triggers call palisade_require refuses writes until it is protected again.
DROP PROCEDURE IF EXISTS palisade_admit //
DROP PROCEDURE IF EXISTS palisade_require //

CREATE PROCEDURE IF NOT EXISTS palisade_parse(fence blob, OUT name blob, OUT epoch bigint, OUT barrier bigint)
BEGIN
    DECLARE i int DEFAULT if(locate('@', fence), 0, locate('%', fence));
    DECLARE numbers text CHARACTER SET latin1;
    WHILE i > 0 DO
        SET numbers = substr(fence, i + 1, 2);
        SET fence = if(numbers REGEXP '^[0-9A-Fa-f]{2}$',
            concat(left(fence, i - 1), unhex(numbers), substr(fence, i + 3)), NULL);
        SET i = locate('%', fence, i + 1);
    END WHILE;
    SET numbers = substring_index(fence, '@', -1);
    IF numbers REGEXP '^[0-9]+/[0-9]+$' THEN
        SET name = left(fence, length(fence) - length(numbers) - 1),
            epoch = substring_index(numbers, '/', 1), barrier = substring_index(numbers, '/', -1);
    END IF;
    IF (length(name) BETWEEN 1 AND 512 AND barrier BETWEEN 1 AND epoch) IS NOT TRUE THEN
        SIGNAL SQLSTATE 'PF400' SET MESSAGE_TEXT = 'invalid fence; pass the fence unchanged, such as report@8/8';
    END IF;
END //

-- Checks that `fences`, which are separated by line breaks, allow a write under the lock `wanted`. The first fence of
-- that lock counts. `warn_for` is the table's name, or NULL to refuse.
DROP PROCEDURE IF EXISTS palisade_check //
CREATE PROCEDURE palisade_check(fences blob, wanted blob, warn_for text CHARACTER SET utf8mb4)
checking: BEGIN
    DECLARE fence, name blob;
    DECLARE epoch, barrier, seen, in_snapshot bigint;
    -- MySQL limits a message to 128 characters.
    DECLARE message text CHARACTER SET utf8mb4;
    searching: WHILE fences IS NOT NULL DO
        SET fence = substring_index(fences, X'0a', 1);
        CALL palisade_parse(fence, name, epoch, barrier);
        IF name = wanted THEN
            -- The shared row lock lasts until the write commits, and reads the newest floor at every isolation level.
            SELECT max(floor) INTO seen FROM palisade_floor WHERE `key` = name LOCK IN SHARE MODE;
            -- A snapshot without the takeover can lack the previous holder's last commit.
            SELECT max(floor) INTO in_snapshot FROM palisade_floor WHERE `key` = name;
            IF seen BETWEEN barrier AND epoch AND in_snapshot BETWEEN barrier AND epoch THEN LEAVE checking; END IF;
            LEAVE searching;
        END IF;
        SET fences = nullif(substr(fences, length(fence) + 2), '');
    END WHILE;
    IF epoch < seen THEN
        SET message = concat(' is superseded (floor ', seen, '): the lock has a newer holder; do not retry');
        SET message = right(concat(convert(fence USING utf8mb4), message), 128);
        SIGNAL SQLSTATE 'PF412' SET MESSAGE_TEXT = message;
    -- In a procedure, current_user is the account that has applied this migration.
    ELSEIF lower(CAST(@palisade_unfenced AS char)) IN ('1', 'on')
           AND regexp_replace(user(), '@[^@]*$', '') = regexp_replace(current_user(), '@[^@]*$', '') THEN
        LEAVE checking;
    ELSEIF warn_for IS NULL THEN
        SET message = left(concat('use fence_at, or ',
            if(name = wanted, 'CALL palisade_take_over before the transaction, with', 'SET @palisade_fence to'),
            ' a fence of the lock ', coalesce(convert(wanted USING utf8mb4), 'NULL')), 128);
        SIGNAL SQLSTATE 'PF428' SET MESSAGE_TEXT = message;
    ELSE
        INSERT INTO palisade_warning VALUES (warn_for, connection_id(), user(), now())
        ON DUPLICATE KEY UPDATE user = user(), seen_at = now();
    END IF;
END //

-- A takeover without its commit, for tests that run inside one transaction.
DROP PROCEDURE IF EXISTS palisade_raise_floor //
CREATE PROCEDURE palisade_raise_floor(fence blob, cluster text CHARACTER SET utf8mb4)
BEGIN
    DECLARE name blob;
    DECLARE epoch, barrier, seen bigint;
    DECLARE ours, theirs varbinary(16);
    DECLARE message text CHARACTER SET utf8mb4;
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN SET @palisade_cluster = NULL; RESIGNAL; END;
    CALL palisade_parse(fence, name, epoch, barrier);
    IF (lower(cluster) REGEXP '^([0-9a-f]{32}-){0,1}[0-9a-f]{16}$') IS NOT TRUE THEN
        SIGNAL SQLSTATE 'PF400' SET MESSAGE_TEXT =
            'missing or invalid cluster ID; use fence_at, or append a space and the cluster ID to the fence';
    END IF;
    SET theirs = lower(right(cluster, 16));
    SELECT max(id) INTO ours FROM palisade_cluster;
    IF ours IS NULL THEN
        INSERT INTO palisade_cluster VALUES (true, theirs, NULL) ON DUPLICATE KEY UPDATE id = coalesce(id, theirs);
    END IF;
    -- The lock keeps palisade_adopt from coming between this check and the new floor.
    SELECT max(id) INTO ours FROM palisade_cluster LOCK IN SHARE MODE;
    IF ours <> theirs THEN
        SET message = concat('this database belongs to another cluster; if that was replaced, ',
            'CALL palisade_adopt(''', convert(theirs USING utf8mb4), ''')');
        SIGNAL SQLSTATE 'PF409' SET MESSAGE_TEXT = message;
    END IF;
    -- A takeover that raises nothing does not wait for the transactions of current holders.
    SELECT coalesce(max(floor), 0) INTO seen FROM palisade_floor WHERE `key` = name;
    IF seen < barrier THEN
        SET @palisade_cluster = theirs;
        INSERT INTO palisade_floor VALUES (name, barrier) ON DUPLICATE KEY UPDATE floor = greatest(floor, barrier);
        SET @palisade_cluster = NULL;
    END IF;
    CALL palisade_check(fence, name, NULL);
END //

DROP TRIGGER IF EXISTS palisade_strict //
CREATE TRIGGER IF NOT EXISTS palisade_raised BEFORE INSERT ON palisade_floor FOR EACH ROW
IF @palisade_cluster IS NULL AND (lower(CAST(@palisade_unfenced AS char)) IN ('1', 'on')) IS NOT TRUE THEN
    SIGNAL SQLSTATE 'PF428'
        SET MESSAGE_TEXT = 'only a takeover can raise a floor; use fence_at, or CALL palisade_take_over';
END IF //

-- Shuts out all previous holders, and leaves no fence on the connection. A space and the cluster ID follow the fence.
CREATE PROCEDURE IF NOT EXISTS palisade_take_over(fence text CHARACTER SET utf8mb4)
BEGIN
    DECLARE cluster text CHARACTER SET utf8mb4;
    IF fence REGEXP ' [^ @/]*$' THEN
        SET cluster = substring_index(fence, ' ', -1);
        SET fence = left(fence, char_length(fence) - char_length(cluster) - 1);
    END IF;
    BEGIN
        DECLARE EXIT HANDLER FOR SQLSTATE '25001'
            SIGNAL SQLSTATE '25001' SET MESSAGE_TEXT = 'call palisade_take_over before the transaction begins';
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    END;
    BEGIN
        DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
        SET @palisade_fence = NULL;
        START TRANSACTION;
        CALL palisade_raise_floor(fence, cluster);
        COMMIT;
    END;
END //

-- Gives the database to another cluster. A key without a floor accepts nobody until the next takeover.
CREATE PROCEDURE IF NOT EXISTS palisade_adopt(cluster text CHARACTER SET utf8mb4)
BEGIN
    SET cluster = lower(trim(cluster));
    IF (cluster REGEXP '^([0-9a-f]{32}-){0,1}[0-9a-f]{16}$') IS NOT TRUE THEN
        SIGNAL SQLSTATE 'PF400' SET MESSAGE_TEXT = 'invalid cluster ID; give the 16 digits that palisade status prints';
    END IF;
    BEGIN
        DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
        START TRANSACTION;
        REPLACE INTO palisade_cluster VALUES (true, right(cluster, 16), NULL);
        DELETE FROM palisade_floor WHERE `key` >= '';
        COMMIT;
    END;
END //

-- Refuses a table that triggers cannot protect.
CREATE PROCEDURE IF NOT EXISTS palisade_check_table(name blob)
BEGIN
    IF EXISTS (SELECT 1 FROM information_schema.tables
               WHERE table_schema = database() AND table_name = name AND NOT engine <=> 'InnoDB') THEN
        SIGNAL SQLSTATE 'PF400' SET MESSAGE_TEXT = 'only an InnoDB table can be protected';
    END IF;
    IF EXISTS (SELECT 1 FROM information_schema.referential_constraints
               WHERE constraint_schema = database() AND table_name = name
                 AND (delete_rule IN ('CASCADE', 'SET NULL') OR update_rule IN ('CASCADE', 'SET NULL'))) THEN
        SIGNAL SQLSTATE 'PF400'
            SET MESSAGE_TEXT = 'a foreign key would change this table without a fence; remove its CASCADE or SET NULL';
    END IF;
END //

-- Triggers keep their names when their table is renamed, and a procedure cannot drop them.
CREATE PROCEDURE IF NOT EXISTS palisade_check_names(name blob, old_name blob)
BEGIN
    DECLARE message text CHARACTER SET utf8mb4;
    SELECT left(min(concat(if(is_here, 'this table was renamed; add',
        concat(renamed, ' was renamed; first drop it, or protect it with')), ' --renamed-from ', named_for)), 128)
    INTO message FROM (
        SELECT convert(event_object_table USING utf8mb4) AS renamed,
            convert(substr(trigger_name, 12) USING utf8mb4) AS named_for,
            CAST(lower(event_object_table) AS BINARY) = lower(convert(name USING utf8mb4)) AS is_here,
            CAST(lower(substr(trigger_name, 12)) AS BINARY)
                IN (lower(convert(name USING utf8mb4)), lower(convert(old_name USING utf8mb4))) AS is_dropped
        FROM information_schema.triggers WHERE trigger_schema = database() AND trigger_name REGEXP '^palisade_[iud]_'
    ) AS own WHERE is_here <> is_dropped;
    IF message IS NOT NULL THEN SIGNAL SQLSTATE 'PF409' SET MESSAGE_TEXT = message; END IF;
END //

SELECT 1 FROM `report` LIMIT 0 //
CALL palisade_check_table('report') //
CALL palisade_check_names('report', 'report') //
LOCK TABLES `report` WRITE //
DROP TRIGGER IF EXISTS `palisade_i_report` //
CREATE TRIGGER `palisade_i_report` AFTER INSERT ON `report` FOR EACH ROW
CALL palisade_check(@palisade_fence, 'k', NULL) //
DROP TRIGGER IF EXISTS `palisade_u_report` //
CREATE TRIGGER `palisade_u_report` AFTER UPDATE ON `report` FOR EACH ROW
CALL palisade_check(@palisade_fence, 'k', NULL) //
DROP TRIGGER IF EXISTS `palisade_d_report` //
CREATE TRIGGER `palisade_d_report` AFTER DELETE ON `report` FOR EACH ROW
CALL palisade_check(@palisade_fence, 'k', NULL) //
UNLOCK TABLES //
DELIMITER ;
