
-- The cluster whose locks protect this database, and the first epoch that it has shown here.
CREATE TABLE IF NOT EXISTS palisade_cluster (one boolean PRIMARY KEY, id varbinary(16), epoch bigint) ENGINE = InnoDB //

-- This is a trigger, so that it also binds the palisade_admit of 0.1.4.
CREATE TRIGGER IF NOT EXISTS palisade_strict BEFORE INSERT ON palisade_floor FOR EACH ROW
checking: BEGIN
    -- MySQL 9.6 crashes if two variables of a trigger share one DEFAULT.
    DECLARE given, ours varbinary(16);
    DECLARE first_epoch bigint;
    DECLARE message text CHARACTER SET utf8mb4;
    DECLARE is_stored boolean;
    SET given = @palisade_cluster;
    SELECT max(id), max(epoch), count(*) INTO ours, first_epoch, is_stored FROM palisade_cluster;
    IF NOT is_stored THEN
        -- The floors of earlier writers show which cluster has used the database so far.
        SELECT max(floor) INTO first_epoch FROM palisade_floor;
    END IF;
    LOOP
        -- Without two IDs, only a jump shows a restore. A restore's first epoch is the Unix time, times 2^20.
        IF coalesce(ours <> given, NEW.floor - first_epoch > 1 << 40) THEN
            SET message = concat('this database belongs to another cluster; if that was replaced, ',
                'CALL palisade_adopt(''', coalesce(convert(given USING utf8mb4), 'CLUSTER_ID'), ''')');
            SIGNAL SQLSTATE 'PF409' SET MESSAGE_TEXT = message;
        ELSEIF is_stored AND first_epoch IS NOT NULL AND (ours IS NOT NULL OR given IS NULL) THEN
            LEAVE checking;
        END IF;
        INSERT INTO palisade_cluster VALUES (true, given, greatest(coalesce(first_epoch, 0), NEW.floor))
        ON DUPLICATE KEY UPDATE id = coalesce(id, given), epoch = coalesce(epoch, NEW.floor);
        SELECT id, epoch, true INTO ours, first_epoch, is_stored FROM palisade_cluster FOR UPDATE;
    END LOOP;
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
