package client_test

import (
	"context"
	"fmt"
	"log"

	"connectrpc.com/connect"

	"skerry.internal/client"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Run a command and print its output as it arrives.
func Example() {
	ctx := context.Background()
	cfg, err := client.LoadConfig(client.Config{})
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.New(cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	started, err := c.Executions.RunShell(ctx, connect.NewRequest(&skerryv1.RunShellRequest{
		Command: "uname -m",
		Options: &skerryv1.RunOptions{WaitMs: new(uint32(0))}, // return without waiting
	}))
	if err != nil {
		log.Fatal(err)
	}
	logs := &skerryv1.FollowExecutionLogsRequest{ExecutionId: started.Msg.Execution.Id}
	ended, err := c.FollowLogs(ctx, logs, func(page *skerryv1.FollowExecutionLogsResponse) error {
		for _, record := range page.Records {
			fmt.Printf("%s", record.Data)
		}
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(ended.State)
}
