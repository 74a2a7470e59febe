// SPDX-License-Identifier: Apache-2.0
package interop;

import com.alibaba.fastjson.JSON;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import org.apache.rocketmq.client.QueryResult;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;
import org.apache.rocketmq.remoting.protocol.body.AclInfo;
import org.apache.rocketmq.remoting.protocol.body.ConsumerRunningInfo;
import org.apache.rocketmq.remoting.protocol.body.UserInfo;
import org.apache.rocketmq.remoting.protocol.header.GetTopicConfigRequestHeader;
import org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/**
 * The calls behind each page of the RocketMQ Dashboard 2.1, with its own calls where it goes past the admin client,
 * through the VIP port, in an order in which a person could click. One line {@code CALL name=... answer=...} for each.
 */
@SuppressWarnings("deprecation")
public final class DashboardPages implements Scenario {
    private interface Call {
        Object answer() throws Exception;
    }

    private static final String SELF_TEST_GROUP = "SELF_TEST_P_GROUP";
    private static final String MADE_TOPIC = "MadeByDashboard";
    private static final String MADE_GROUP = "GroupOfDashboard";

    private Run run;
    private DefaultMQAdminExt admin;
    private MQClientInstance client;
    private String cluster;
    private String broker;

    @Override
    public void run(Run run) throws Exception {
        this.run = run;
        cluster = run.text("cluster");
        broker = run.text("broker");
        admin = run.configure(new DefaultMQAdminExt(run.hook(), 30_000));
        admin.setVipChannelEnabled(true);
        run.atEnd(admin::shutdown);
        admin.start();
        client = admin.getDefaultMQAdminExtImpl().getMqClientInstance();
        home();
        cluster();
        topics();
        madeTopics();
        groups();
        madeGroup();
        producers();
        messages();
        deadLetters();
        positions();
        accessControl();
        deletions();
    }

    private void home() {
        call("cluster info", () -> admin.examineBrokerClusterInfo());
        call("runtime statistics", () -> new TreeSet<>(admin.fetchBrokerRuntimeStats(broker).getTable().keySet()));
        String topic = run.topic();
        call("stored of a topic", () -> admin.viewBrokerStatsData(broker, "TOPIC_PUT_NUMS", topic).getStatsDay() != null);
        call("got by a group",
            () -> admin.viewBrokerStatsData(broker, "GROUP_GET_NUMS", topic + "@" + run.group()).getStatsDay() != null);
        call("stored of no topic", () -> admin.viewBrokerStatsData(broker, "TOPIC_PUT_NUMS", "NoTopic"));
    }

    private void cluster() {
        call("broker configuration", () -> new TreeSet<>(admin.getBrokerConfig(broker).stringPropertyNames()));
    }

    private void topics() {
        String topic = run.topic();
        call("topics", () -> admin.fetchAllTopicList());
        call("system topics", () -> client.getMQClientAPIImpl().getSystemTopicList(20_000));
        call("types of topics", () -> admin.getAllTopicConfig(broker, 10_000).getTopicConfigTable().values().stream()
            .map(each -> each.getTopicName() + " " + each.getAttributes().get("message.type")).toArray());
        call("status", () -> admin.examineTopicStats(topic));
        call("status of no topic", () -> admin.examineTopicStats("NoTopic"));
        call("route", () -> admin.examineTopicRouteInfo(topic));
        call("configuration", () -> topicConfig(topic));
        call("configuration of no topic", () -> topicConfig("NoTopic"));
        call("consumers", () -> admin.queryTopicConsumeByWho(topic));
        call("progress on a topic", () -> admin.examineConsumeStats(run.group(), topic));
    }

    private void madeTopics() {
        for (String type : new String[] {"NORMAL", "FIFO", "DELAY", "TRANSACTION", "UNSPECIFIED", "MIXED"}) {
            call("make a topic of " + type, () -> makeTopic(MADE_TOPIC + type, 3, type));
        }
        call("make a topic with a bad name", () -> makeTopic("Bad$Name", 3, "NORMAL"));
        call("change a topic", () -> makeTopic(MADE_TOPIC + "NORMAL", 5, "NORMAL"));
        call("changed topic", () -> topicConfig(MADE_TOPIC + "NORMAL"));
        call("send", () -> send(MADE_TOPIC + "NORMAL"));
        call("send in a transaction", () -> sendInTransaction(MADE_TOPIC + "TRANSACTION"));
    }

    private void groups() {
        String group = run.group();
        String idle = run.text("idleGroup");
        call("groups", () -> admin.getAllSubscriptionGroup(broker, 30_000).getSubscriptionGroupTable().keySet().stream()
            .filter(name -> name.equals(group) || name.equals(idle)).sorted().toArray());
        for (String each : new String[] {group, idle, "NoGroup"}) {
            call("progress of " + each, () -> admin.examineConsumeStats(each));
            call("progress of " + each + " at a broker", () -> admin.examineConsumeStats(broker, each, null, 3000));
            call("members of " + each, () -> admin.examineConsumerConnectionInfo(each));
            call("members of " + each + " at a broker", () -> admin.examineConsumerConnectionInfo(each, broker));
            call("configuration of " + each, () -> groupConfig(each));
        }
        call("running consumer", () -> {
            ConsumerRunningInfo info = admin.getConsumerRunningInfo(group, clientId(group), true);
            return new Object[] {info.getSubscriptionSet(), info.getMqTable().keySet(), info.getJstack().length() > 100};
        });
        call("running consumer of nobody", () -> admin.getConsumerRunningInfo(group, "nobody", false));
    }

    private void madeGroup() {
        call("make a group", () -> makeGroup(MADE_GROUP, 5));
        call("change a group", () -> makeGroup(MADE_GROUP, 7));
        call("make a group with a bad name", () -> makeGroup("Bad$Group", 5));
        call("changed group", () -> groupConfig(MADE_GROUP));
    }

    private void producers() {
        call("producers", () -> admin.examineProducerConnectionInfo("p_" + run.topic(), run.topic()));
        call("producers of nobody", () -> admin.examineProducerConnectionInfo("nobody", run.topic()));
    }

    private void messages() {
        String topic = run.topic();
        long now = System.currentTimeMillis();
        call("messages of a time", () -> messagesBetween(topic, now - 3_600_000, now + 60_000));
        call("messages of another time", () -> messagesBetween(topic, now - 7_200_000, now - 3_600_000));
        call("messages by key", () -> seen(admin.queryMessage(topic, "k-1", 64, 0, now).getMessageList()));
        call("messages by no key", () -> admin.queryMessage(topic, "none", 64, 0, now));
        call("message by id", () -> seen(List.of(byId(topic, run.text("msgId")))));
        call("message by no id", () -> byId(topic, "7F0000010001AAAAAAAA00000000FFFF"));
        call("who has it", () -> admin.messageTrackDetail(byId(topic, run.text("msgId"))));
        call("consume it directly", () -> consumeDirectly(run.group(), topic, run.text("offsetMsgId")));
        call("consume it by nobody",
            () -> admin.consumeMessageDirectly(run.group(), "nobody", topic, run.text("offsetMsgId")));
        call("trace", () -> tracesOf(run.text("tracedId")) > 0);
        call("trace of no message", () -> tracesOf("7F0000010001AAAAAAAA00000000FFFF"));
    }

    private void deadLetters() {
        String topic = "%DLQ%" + run.text("deadGroup");
        long now = System.currentTimeMillis();
        call("route of dead letters", () -> admin.examineTopicRouteInfo(topic));
        call("route of no dead letters", () -> admin.examineTopicRouteInfo("%DLQ%" + run.group()));
        call("dead letters", () -> messagesBetween(topic, now - 3_600_000, now + 60_000));
        call("dead letter by id", () -> seen(List.of(byId(topic, run.text("deadId")))));
        call("resend a dead letter", () -> consumeDirectly(run.text("deadGroup"), topic, run.text("deadId")));
    }

    private void positions() {
        String topic = run.topic();
        String idle = run.text("idleGroup");
        long hourAgo = System.currentTimeMillis() - 3_600_000;
        call("reset", () -> admin.resetOffsetByTimestamp(topic, run.group(), hourAgo, true));
        call("reset of an idle group", () -> admin.resetOffsetByTimestamp(topic, idle, hourAgo, true));
        call("reset of no group", () -> admin.resetOffsetByTimestamp(topic, "NoGroup", hourAgo, true));
        call("reset on no topic", () -> admin.resetOffsetByTimestamp("NoTopic", idle, hourAgo, true));
        call("skip what has gathered", () -> admin.resetOffsetByTimestamp(topic, idle, -1, true));
        call("progress after the reset", () -> admin.examineConsumeStats(idle, topic).getOffsetTable().size());
    }

    private void accessControl() {
        call("users", () -> admin.listUser(broker, ""));
        call("rules", () -> admin.listAcl(broker, "", ""));
        call("make a user", () -> {
            UserInfo user = new UserInfo();
            user.setUsername("alice");
            user.setPassword("any");
            user.setUserType("Normal");
            admin.createUser(broker, user);
            return "made";
        });
        call("make a rule", () -> {
            admin.createAcl(broker, AclInfo.of("User:alice", List.of("Topic:x"), List.of("Pub"), null, "Allow"));
            return "made";
        });
        call("change a user", () -> {
            admin.updateUser(broker, "alice", "another", "Normal", "disable");
            return admin.getUser(broker, "alice").getUserStatus();
        });
        call("change a rule", () -> {
            admin.updateAcl(broker, AclInfo.of("User:alice", List.of("Topic:x"), List.of("Sub"), null, "Allow"));
            return admin.getAcl(broker, "User:alice").getPolicies().get(0).getEntries().get(0).getActions();
        });
        call("delete a rule", () -> {
            admin.deleteAcl(broker, "User:alice", "Topic:x");
            return admin.listAcl(broker, "alice", "");
        });
        call("delete a user", () -> {
            admin.deleteUser(broker, "alice");
            return admin.listUser(broker, "alice");
        });
    }

    private void deletions() {
        Set<String> brokers = Set.of(broker);
        Set<String> nameServers = Set.of(run.namesrv());
        call("delete a group", () -> {
            admin.deleteSubscriptionGroup(broker, MADE_GROUP, true);
            for (String prefix : new String[] {"%RETRY%", "%DLQ%"}) {
                admin.deleteTopicInBroker(brokers, prefix + MADE_GROUP);
                admin.deleteTopicInNameServer(nameServers, prefix + MADE_GROUP);
            }
            return groupConfig(MADE_GROUP);
        });
        call("delete a topic", () -> {
            admin.deleteTopicInBroker(brokers, MADE_TOPIC + "NORMAL");
            admin.deleteTopicInNameServer(nameServers, MADE_TOPIC + "NORMAL");
            return "deleted";
        });
        call("route of a deleted topic", () -> admin.examineTopicRouteInfo(MADE_TOPIC + "NORMAL"));
    }

    private void call(String name, Call call) {
        String answer;
        try {
            answer = JSON.toJSONString(call.answer());
        } catch (MQBrokerException e) {
            answer = "refused " + e.getResponseCode() + " " + e.getErrorMessage();
        } catch (MQClientException e) {
            answer = "refused " + e.getResponseCode() + " " + e.getErrorMessage();
        } catch (Exception e) {
            answer = "failed " + e;
        }
        run.print("CALL", "name", name, "answer", answer);
    }

    /** With no header at all. */
    private Object groupConfig(String group) throws Exception {
        RemotingCommand answer = ask(RemotingCommand.createRequestCommand(201, null));
        String text = new String(answer.getBody(), "UTF-8");
        return JSON.parseObject(text).getJSONObject("subscriptionGroupTable").get(group);
    }

    /** Without saying whether the whole topic or this broker's part is meant. */
    private Object topicConfig(String topic) throws Exception {
        GetTopicConfigRequestHeader header = new GetTopicConfigRequestHeader();
        header.setTopic(topic);
        return JSON.parse(ask(RemotingCommand.createRequestCommand(351, header)).getBody());
    }

    private RemotingCommand ask(RemotingCommand request) throws Exception {
        RemotingCommand answer = client.getMQClientAPIImpl().getRemotingClient().invokeSync(broker, request, 8000);
        if (answer.getCode() != 0) throw new MQBrokerException(answer.getCode(), answer.getRemark());
        return answer;
    }

    private Object makeTopic(String name, int queueCount, String type) throws Exception {
        TopicConfig config = new TopicConfig(name, queueCount, queueCount + 1, 6);
        config.setAttributes(Map.of("+message.type", type));
        admin.createAndUpdateTopicConfig(broker, config);
        return "made";
    }

    private Object makeGroup(String name, int retries) throws Exception {
        SubscriptionGroupConfig config = new SubscriptionGroupConfig();
        config.setGroupName(name);
        config.setRetryMaxTimes(retries);
        admin.createAndUpdateSubscriptionGroupConfig(broker, config);
        return "made";
    }

    private Object send(String topic) throws Exception {
        DefaultMQProducer producer = run.configure(new DefaultMQProducer(SELF_TEST_GROUP, true, null));
        run.atEnd(producer::shutdown);
        producer.start();
        return producer.send(new Message(topic, "tag", "key", Run.bytes("by hand"))).getSendStatus();
    }

    private Object sendInTransaction(String topic) throws Exception {
        TransactionMQProducer producer = run.configure(new TransactionMQProducer(SELF_TEST_GROUP));
        run.atEnd(producer::shutdown);
        producer.setTransactionListener(new TransactionListener() {
            @Override
            public LocalTransactionState executeLocalTransaction(Message message, Object argument) {
                return LocalTransactionState.COMMIT_MESSAGE;
            }

            @Override
            public LocalTransactionState checkLocalTransaction(MessageExt message) {
                return LocalTransactionState.COMMIT_MESSAGE;
            }
        });
        producer.start();
        return producer.sendMessageInTransaction(new Message(topic, "tag", "key", Run.bytes("by hand")), null)
            .getSendStatus();
    }

    private String clientId(String group) throws Exception {
        return admin.examineConsumerConnectionInfo(group).getConnectionSet().iterator().next().getClientId();
    }

    private Object consumeDirectly(String group, String topic, String id) throws Exception {
        return admin.consumeMessageDirectly(group, clientId(group), topic, id).getConsumeResult();
    }

    /** As a page of messages is filled: places by time, then pulls from there. */
    private List<String> messagesBetween(String topic, long begin, long end) throws Exception {
        DefaultMQPullConsumer consumer = run.pullConsumer("TOOLS_CONSUMER");
        List<MessageExt> found = new ArrayList<>();
        for (MessageQueue queue : consumer.fetchSubscribeMessageQueues(topic)) {
            long last = consumer.searchOffset(queue, end);
            for (long offset = consumer.searchOffset(queue, begin); offset < last;) {
                PullResult result = consumer.pull(queue, "*", offset, 32);
                if (result.getMsgFoundList() == null) break;
                for (MessageExt message : result.getMsgFoundList()) {
                    if (message.getStoreTimestamp() >= begin && message.getStoreTimestamp() <= end) found.add(message);
                }
                offset = result.getNextBeginOffset();
            }
        }
        consumer.shutdown();
        return seen(found);
    }

    private MessageExt byId(String topic, String id) throws Exception {
        for (String name : admin.getTopicClusterList(topic)) {
            QueryResult result = client.getMQAdminImpl().queryMessage(name, topic, id, 32, 0, Long.MAX_VALUE, true);
            if (result != null && !result.getMessageList().isEmpty()) return result.getMessageList().get(0);
        }
        throw new IllegalStateException("no such message");
    }

    private int tracesOf(String id) throws Exception {
        return admin.queryMessage("RMQ_SYS_TRACE_TOPIC", id, 64, 0, System.currentTimeMillis()).getMessageList().size();
    }

    private static List<String> seen(List<MessageExt> messages) {
        List<String> lines = new ArrayList<>();
        for (MessageExt message : messages) {
            lines.add(message.getTopic() + " " + Run.summary(message.getBody()) + " " + message.getKeys() + " "
                + message.getTags() + " " + message.getReconsumeTimes());
        }
        lines.sort(null);
        return lines;
    }
}
