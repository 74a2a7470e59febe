// SPDX-License-Identifier: Apache-2.0

// Sends a message and consumes it, over TLS and signed. Arguments: name server, topic, user, password.
// A module of its own, because TLS came to the Go client after its release 2.1.2.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func show(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
	for _, message := range messages {
		fmt.Printf("received %s\n", message.Body)
	}
	return consumer.ConsumeSuccess, nil
}

func main() {
	rlog.SetLogLevel("fatal")
	resolver, topic := primitive.NewPassthroughResolver(os.Args[1:2]), os.Args[2]
	user := primitive.Credentials{AccessKey: os.Args[3], SecretKey: os.Args[4]}

	sender, err := rocketmq.NewProducer(producer.WithNsResolver(resolver), producer.WithTls(true),
		producer.WithCredentials(user), producer.WithSendMsgTimeout(time.Minute))
	must(err)
	must(sender.Start())
	_, err = sender.SendSync(context.Background(), primitive.NewMessage(topic, []byte("hello")))
	must(err)

	reader, err := rocketmq.NewPushConsumer(consumer.WithNsResolver(resolver), consumer.WithTls(true),
		consumer.WithCredentials(user), consumer.WithGroupName(topic),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	must(err)
	must(reader.Subscribe(topic, consumer.MessageSelector{}, show))
	must(reader.Start())
	time.Sleep(2 * time.Minute)
}
