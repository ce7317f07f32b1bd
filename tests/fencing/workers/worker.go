// The Go worker of the bank storm. test_storm.py describes its input and output.
package main

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
	"palisade.invalid/palisade"
)

var lines = bufio.NewScanner(os.Stdin)

func say(line string) string {
	fmt.Println(line)
	if !lines.Scan() {
		os.Exit(0)
	}
	return lines.Text()
}

// fenced ignores the lock's context, so that a late write reaches the database.
func fenced(db *sql.DB, fences []string, work func(*sql.Tx) error) error {
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	for _, fence := range fences {
		if _, err := tx.Exec("SELECT palisade_admit($1)", fence); err != nil {
			return err
		}
	}
	if err := work(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func transfer(client *palisade.Client, db *sql.DB, id, from, to string) error {
	ctx, a, b := context.Background(), "account/"+from, "account/"+to
	set := palisade.LockSet{Resources: map[string]string{a: a, b: b}, FenceAt: palisade.Postgres(db)}
	locks, err := client.LockAll(ctx, set)
	if err != nil {
		return err
	}
	defer locks.Unlock(ctx)
	fences := []string{locks.ByKey[a].Fence, locks.ByKey[b].Fence}
	slices.Sort(fences)
	var payer, payee int
	query := "SELECT a.balance, b.balance FROM account a, account b WHERE a.id = $1 AND b.id = $2"
	if err := db.QueryRow(query, from, to).Scan(&payer, &payee); err != nil {
		return err
	}
	say("read")
	return fenced(db, fences, func(tx *sql.Tx) error {
		for account, balance := range map[string]int{from: payer - 1, to: payee + 1} {
			say("writing")
			if _, err := tx.Exec("UPDATE account SET balance = $1 WHERE id = $2", balance, account); err != nil {
				return err
			}
		}
		_, err := tx.Exec("INSERT INTO transfer VALUES ($1)", id)
		return err
	})
}

func main() {
	// Older versions of pgbouncer do not support named statements.
	db, err := sql.Open("pgx", "default_query_exec_mode=exec")
	if err != nil {
		log.Fatal(err)
	}
	client, err := palisade.New(palisade.Config{TTL: 2 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	for {
		order := strings.Fields(say("ready"))
		if err := transfer(client, db, order[0], order[1], order[2]); err != nil {
			say(fmt.Sprintf("failed %q", err))
		} else {
			say("committed")
		}
	}
}
