package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"palisade.invalid/palisade"
)

type workFunc func(context.Context, *palisade.Leadership) error

// WithFault adds the fault that FAULT names to the manual's work.
func WithFault(work workFunc) workFunc {
	return func(ctx context.Context, leadership *palisade.Leadership) error {
		if os.Getenv("FAULT") == "fails" {
			return errors.New("the work has failed")
		}
		err := work(ctx, leadership)
		if os.Getenv("FAULT") == "lingers" {
			fmt.Println("lingers")
			select {}
		}
		return err
	}
}
