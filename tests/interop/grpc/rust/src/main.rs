// SPDX-License-Identifier: Apache-2.0
//! Drives the official Rust client. `driver.ts` describes the commands.
//! The client has no push consumer, so `push` is a simple consumer that never stops.
use rocketmq::conf::{ClientOption, ProducerOption, SimpleConsumerOption};
use rocketmq::model::common::{FilterExpression, FilterType};
use rocketmq::model::message::{MessageBuilder, MessageView};
use rocketmq::model::transaction::{Transaction, TransactionResolution};
use rocketmq::{Producer, SimpleConsumer};
use std::{collections::HashMap, env, sync::Arc, time::Duration};
use tokio::io::{stdin, AsyncBufReadExt, BufReader};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const INVISIBLE: Duration = Duration::from_secs(10);

fn client_option() -> ClientOption {
    let args: Vec<String> = env::args().collect();
    let mut option = ClientOption::default();
    option.set_access_url(&args[1]);
    option.set_access_key(&args[2]);
    option.set_secret_key(&args[3]);
    option.set_timeout(Duration::from_secs(30));
    option.set_long_polling_timeout(Duration::from_secs(5));
    option
}

async fn send(
    producer: &Producer,
    topic: &str,
    body: &str,
    kind: &str,
    value: &str,
) -> Result<String> {
    let message = MessageBuilder::builder()
        .set_topic(topic)
        .set_body(body.into())
        .set_tag("tag")
        .set_keys(vec!["key"])
        .set_properties(HashMap::from([("p", "值")]));
    let message = match kind {
        "group" => message.set_message_group(value),
        "at" => message.set_delivery_timestamp(value.parse::<i64>()? / 1000),
        "transaction" => message.enable_transaction(),
        _ => message,
    };
    if kind != "transaction" {
        return Ok(producer.send(message.build()?).await?.message_id().into());
    }
    let transaction = producer.send_transaction_message(message.build()?).await?;
    let id = transaction.message_id().into();
    match value {
        "commit" => transaction.commit().await?,
        "rollback" => transaction.rollback().await?,
        _ => {}
    }
    Ok(id)
}

async fn start_consumer(topic: &str, group: &str) -> Result<SimpleConsumer> {
    let mut option = SimpleConsumerOption::default();
    option.set_consumer_group(group);
    option.set_topics(vec![topic]);
    let mut consumer = SimpleConsumer::new(option, client_option())?;
    consumer.start().await?;
    Ok(consumer)
}

/// Receives once, and returns how many messages came.
async fn receive(consumer: &SimpleConsumer, topic: &str, group: &str) -> Result<usize> {
    let filter = FilterExpression::new(FilterType::Tag, "tag");
    let messages = consumer.receive_with(topic, &filter, 16, INVISIBLE).await?;
    for message in &messages {
        let body = String::from_utf8_lossy(message.body());
        let (attempt, id) = (message.delivery_attempt(), message.message_id());
        let (tag, keys) = (message.tag().unwrap_or(""), message.keys().join(","));
        println!("got {group} {body} {attempt} {id} {tag}/{keys}/{}", message.properties()["p"]);
        if body == "bad" {
            // What follows in a FIFO batch must wait.
            break;
        }
        consumer.ack(message).await?;
    }
    Ok(messages.len())
}

async fn run(producer: &Producer, words: &[&str]) -> Result<String> {
    match *words {
        ["send", topic, body, kind, value] => {
            return send(producer, topic, body, kind, value).await
        }
        ["push", topic, group] => {
            let consumer = start_consumer(topic, group).await?;
            let (topic, group) = (topic.to_string(), group.to_string());
            tokio::spawn(async move {
                loop {
                    if let Err(error) = receive(&consumer, &topic, &group).await {
                        eprintln!("{error}");
                        tokio::time::sleep(Duration::from_millis(200)).await;
                    }
                }
            });
        }
        ["simple", topic, group, count] => {
            let consumer = start_consumer(topic, group).await?;
            let mut received = 0;
            while received < count.parse()? {
                received += receive(&consumer, topic, group).await?;
            }
            consumer.shutdown().await?;
        }
        _ => return Err("unknown command".into()),
    }
    Ok("-".into())
}

fn check(_id: String, message: MessageView) -> TransactionResolution {
    match message.body() {
        b"orphan" => TransactionResolution::COMMIT,
        _ => TransactionResolution::UNKNOWN,
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut option = ProducerOption::default();
    option.set_topics(env::args().skip(4).collect());
    let mut producer =
        Producer::new_transaction_producer(option, client_option(), Box::new(check))?;
    producer.start().await?;
    let producer = Arc::new(producer);
    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let producer = producer.clone();
        tokio::spawn(async move {
            let words: Vec<&str> = line.split(' ').collect();
            match run(&producer, &words[1..]).await {
                Ok(result) => println!("ok {} {result}", words[0]),
                Err(error) => {
                    println!("error {} {}", words[0], error.to_string().replace('\n', " "))
                }
            }
        });
    }
    Ok(())
}
