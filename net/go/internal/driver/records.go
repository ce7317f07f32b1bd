package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log"

	"palisade.invalid/palisade"
)

// record has all public fields of a value, whose tags are the names of the HTTP API.
func record(value any) (fields result) {
	text, err := json.Marshal(value)
	if err = errors.Join(err, json.Unmarshal(text, &fields)); err != nil {
		log.Fatal(err)
	}
	return fields
}

func recordOfLock(l *palisade.Lock) result {
	return result{
		"fence": l.Fence, "key": l.Key, "epoch": l.Epoch, "barrier": l.Barrier, "signature": l.Signature,
		"place": l.Place, "of": l.PoolSize, "note": result{"epoch": l.NoteEpoch, "value": l.Note},
		"conflict": l.Conflict, "cluster": l.Cluster,
	}
}

func read(client *palisade.Client, c command) (result, error) {
	switch ctx := context.Background(); c.What {
	case "item":
		return one(client.Get(ctx, c.Key))
	case "leader":
		return one(client.Leader(ctx, c.Key))
	case "describe":
		return one(client.Describe(ctx, c.Key))
	case "note":
		return one(client.Note(ctx, c.Key))
	case "list":
		return all(client.List(ctx, c.Key))
	case "runs":
		return all(client.Runs(ctx, c.Key))
	}
	return nil, fmt.Errorf("there is no read %q", c.What)
}

// withoutAsOf leaves out what describes the read, and not what was read.
func withoutAsOf(found any) result {
	fields := record(found)
	delete(fields, "consistency")
	delete(fields, "revision")
	return fields
}

func one(found any, err error) (result, error) {
	if errors.Is(err, palisade.ErrNotFound) {
		return result{"result": nil}, nil
	}
	return result{"result": withoutAsOf(found)}, err
}

func all[T any](list iter.Seq2[T, error]) (result, error) {
	records := []result{}
	for found, err := range list {
		if err != nil {
			return nil, err
		}
		records = append(records, withoutAsOf(found))
	}
	return result{"result": records}, nil
}
