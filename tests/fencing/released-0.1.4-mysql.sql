-- The output of 0.1.4 for --table report --key k. Do not change this file.
-- Palisade's fence checks for MySQL and MariaDB. You can apply this migration again.
-- Keys are binary, because the default collations would give "a" and "A" one floor.
CREATE TABLE IF NOT EXISTS palisade_floor (`key` varbinary(512) PRIMARY KEY, floor bigint NOT NULL) ENGINE = InnoDB;
-- A trigger cannot send a warning to the client, so writes without a fence are listed here in the mode that only warns.
CREATE TABLE IF NOT EXISTS palisade_warning (
    table_name varchar(64), connection_id bigint unsigned, user text NOT NULL, seen_at datetime NOT NULL,
    PRIMARY KEY (table_name, connection_id)) ENGINE = InnoDB CHARACTER SET utf8mb4;

DELIMITER //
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

-- Checks the connection's fence for a row with these keys. `warn_for` is the table's name, or NULL to refuse.
CREATE PROCEDURE IF NOT EXISTS palisade_require(old_key blob, new_key blob, warn_for text CHARACTER SET utf8mb4)
BEGIN
    DECLARE name blob;
    DECLARE epoch, barrier, seen bigint;
    -- MySQL limits a message to 128 characters.
    DECLARE message text CHARACTER SET utf8mb4;
    IF @palisade_fence IS NOT NULL THEN CALL palisade_parse(@palisade_fence, name, epoch, barrier); END IF;
    IF name = old_key AND name = new_key THEN
        -- The shared row lock lasts until the write commits, and reads the newest floor at every isolation level.
        SELECT max(floor) INTO seen FROM palisade_floor WHERE `key` = name LOCK IN SHARE MODE;
    END IF;
    IF epoch < seen THEN
        SET message = concat(' is superseded (floor ', seen, ') by a newer holder, or the cluster was created again');
        SET message = right(concat(convert(@palisade_fence USING utf8mb4), message), 128);
        SIGNAL SQLSTATE 'PF412' SET MESSAGE_TEXT = message;
    ELSEIF (seen >= barrier) IS NOT TRUE AND warn_for IS NULL THEN
        SET message = coalesce(convert(if(name = old_key, new_key, old_key) USING utf8mb4), 'NULL');
        SET message = left(concat('before this write, call palisade_admit with a fence of the lock ', message), 128);
        SIGNAL SQLSTATE 'PF428' SET MESSAGE_TEXT = message;
    ELSEIF (seen >= barrier) IS NOT TRUE THEN
        INSERT INTO palisade_warning VALUES (warn_for, connection_id(), user(), now())
        ON DUPLICATE KEY UPDATE user = user(), seen_at = now();
    END IF;
END //

CREATE PROCEDURE IF NOT EXISTS palisade_admit(fence text CHARACTER SET utf8mb4)
BEGIN
    DECLARE name blob;
    DECLARE epoch, barrier, seen bigint;
    -- A failure must leave no fence on the connection.
    SET @palisade_fence = NULL;
    CALL palisade_parse(fence, name, epoch, barrier);
    BEGIN
        -- The snapshot of an open transaction could lack the old holder's last commit.
        DECLARE EXIT HANDLER FOR SQLSTATE '25001'
            SIGNAL SQLSTATE '25001' SET MESSAGE_TEXT = 'call palisade_admit before the transaction begins';
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    END;
    BEGIN
        DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; RESIGNAL; END;
        START TRANSACTION;
        SELECT coalesce(max(floor), 0) INTO seen FROM palisade_floor WHERE `key` = name;
        IF seen < barrier THEN
            INSERT INTO palisade_floor VALUES (name, barrier) ON DUPLICATE KEY UPDATE floor = greatest(floor, barrier);
        END IF;
        SET @palisade_fence = fence;
        CALL palisade_require(name, name, NULL);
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
DELIMITER ;

SELECT 1 FROM `report` LIMIT 0;
CALL palisade_check_table('report');
LOCK TABLES `report` WRITE;
DROP TRIGGER IF EXISTS `palisade_i_report`;
CREATE TRIGGER `palisade_i_report` AFTER INSERT ON `report` FOR EACH ROW
CALL palisade_require('k', 'k', NULL);
DROP TRIGGER IF EXISTS `palisade_u_report`;
CREATE TRIGGER `palisade_u_report` AFTER UPDATE ON `report` FOR EACH ROW
CALL palisade_require('k', 'k', NULL);
DROP TRIGGER IF EXISTS `palisade_d_report`;
CREATE TRIGGER `palisade_d_report` AFTER DELETE ON `report` FOR EACH ROW
CALL palisade_require('k', 'k', NULL);
UNLOCK TABLES;
