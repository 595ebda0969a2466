// Fails every job of a queue. Its arguments are the cluster's URL, the file of its certificate, and the queue.
package main

import (
	"context"
	"log"
	"os"

	"aqueduct.invalid/aqueduct"
)

func lookUp(context.Context, *aqueduct.Job[string]) error {
	panic("no such user")
}

func main() {
	ctx := context.Background()
	client, err := aqueduct.NewClient(aqueduct.Config{URLs: os.Args[1:2], CAFile: os.Args[2], Token: os.Getenv("TOKEN")})
	if err != nil {
		log.Fatal(err)
	}
	queue, err := aqueduct.NewQueue[string](ctx, client, os.Args[3], nil)
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(queue.Work(ctx, lookUp, nil))
}
