package greetings

import (
	"context"
	"encoding/json"
	"os/exec"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func startKafka(t *testing.T) string {
	broker := exec.Command("ottla", "serve", "--ephemeral", "--stop-with-stdin")
	stdin, _ := broker.StdinPipe()
	stdout, _ := broker.StdoutPipe()
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stdin.Close()
		broker.Wait()
	})
	var ready struct {
		Servers string `json:"bootstrap_servers"`
	}
	if err := json.NewDecoder(stdout).Decode(&ready); err != nil {
		t.Fatal(err)
	}
	return ready.Servers
}

func TestGreeting(t *testing.T) {
	servers := kgo.SeedBrokers(startKafka(t))
	producer, err := kgo.NewClient(servers, kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	record := &kgo.Record{Topic: "greetings", Value: []byte("hello")}
	if err := producer.ProduceSync(context.Background(), record).FirstErr(); err != nil {
		t.Fatal(err)
	}

	consumer, err := kgo.NewClient(servers, kgo.ConsumeTopics("greetings"))
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	if value := consumer.PollFetches(context.Background()).Records()[0].Value; string(value) != "hello" {
		t.Fatalf("received %q", value)
	}
}
