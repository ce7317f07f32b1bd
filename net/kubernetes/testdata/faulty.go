package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"palisade.invalid/palisade"
)

// work is the manual's work, with the fault that FAULT names.
func work(ctx context.Context, leadership *palisade.Leadership) error {
	if os.Getenv("FAULT") == "fails" {
		return errors.New("the work has failed")
	}
	err := manualWork(ctx, leadership)
	if os.Getenv("FAULT") == "lingers" {
		fmt.Println("lingers")
		select {}
	}
	return err
}
