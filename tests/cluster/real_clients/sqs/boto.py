"""Uses boto3 at two followers, and prints `kill` when the leader is to be killed.

The user may do everything with the queues `jobs*`, and only publish to `other`.
"""

import json
import os
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import boto3
from botocore.exceptions import ClientError

GROUPS = 3
COUNT = 150

first, second = (boto3.client("sqs", endpoint_url=url) for url in sys.argv[1:])


def refusal(call: Callable[..., Any], part: str = "Code", **parameters: Any) -> str:
    try:
        call(**parameters)
    except ClientError as error:
        return str(error.response["Error"][part])
    raise AssertionError(f"{parameters} was not refused")


def receive(client: Any, url: str, **parameters: Any) -> list[dict[str, Any]]:
    answer = client.receive_message(
        QueueUrl=url, MaxNumberOfMessages=10, AttributeNames=["All"], **parameters
    )
    return list(answer.get("Messages", []))


def attributes(url: str) -> dict[str, str]:
    return dict(second.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"])


def strangers_are_refused(url: str) -> None:
    def send_as(key: str, secret: str) -> str:
        credentials = {"aws_access_key_id": key, "aws_secret_access_key": secret}
        client = boto3.client("sqs", endpoint_url=sys.argv[1], **credentials)
        return refusal(client.send_message, QueueUrl=url, MessageBody="forged")

    key, secret = os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]
    assert send_as(key, secret[::-1]) == "SignatureDoesNotMatch"
    assert send_as(secret, key) == "InvalidClientTokenId"
    assert refusal(first.create_queue, QueueName="foreign") == "AccessDenied"
    assert "--manage foreign" in refusal(first.create_queue, "Message", QueueName="foreign")
    assert refusal(first.receive_message, QueueUrl="other") == "AccessDenied"
    assert refusal(first.receive_message, QueueUrl="jobs/theirs") == "AccessDenied"
    assert attributes(url)["ApproximateNumberOfMessages"] == "0"


def send_in_order(url: str) -> None:
    for number in range(COUNT):
        if number == COUNT // 3:
            print("kill", flush=True)
        if number == COUNT * 2 // 3:
            # The leader is dead by now, and the last messages show that it has a successor.
            input()
        ids = {"MessageGroupId": str(number % GROUPS), "MessageDeduplicationId": str(number)}
        for client in (first, second):
            client.send_message(QueueUrl=url, MessageBody=str(number), **ids)


def receive_in_order(url: str) -> None:
    bodies: list[int] = []
    while len(bodies) < COUNT:
        for message in receive(second, url, WaitTimeSeconds=1):
            bodies.append(int(message["Body"]))
            first.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
    for group in range(GROUPS):
        assert [n for n in bodies if n % GROUPS == group] == list(range(group, COUNT, GROUPS)), bodies


failed = first.create_queue(QueueName="jobs-failed")["QueueUrl"]
assert failed == f"{sys.argv[1]}/123456789012/jobs-failed", failed
policy = {"deadLetterTargetArn": attributes(failed)["QueueArn"], "maxReceiveCount": 3}
settings = {"RedrivePolicy": json.dumps(policy), "VisibilityTimeout": "600"}
jobs = first.create_queue(QueueName="jobs", Attributes=settings)["QueueUrl"]
fifo = first.create_queue(QueueName="jobs.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
strangers_are_refused(jobs)

# One message is running, and the other has failed once and is running again.
for body in ("running", "failing"):
    first.send_message(QueueUrl=jobs, MessageBody=body)
running, failing = receive(first, jobs)
second.change_message_visibility(
    QueueUrl=jobs, ReceiptHandle=failing["ReceiptHandle"], VisibilityTimeout=0
)
(failing,) = receive(second, jobs, WaitTimeSeconds=20)

with ThreadPoolExecutor() as pool:
    for work in [pool.submit(send_in_order, fifo), pool.submit(receive_in_order, fifo)]:
        work.result()

assert receive(first, jobs) == receive(first, fifo) == []
assert attributes(jobs)["ApproximateNumberOfMessagesNotVisible"] == "2"
second.delete_message(QueueUrl=jobs, ReceiptHandle=running["ReceiptHandle"])
first.change_message_visibility(
    QueueUrl=jobs, ReceiptHandle=failing["ReceiptHandle"], VisibilityTimeout=0
)
(last,) = receive(first, jobs, WaitTimeSeconds=20, VisibilityTimeout=0)
assert last["Attributes"]["ApproximateReceiveCount"] == "3", last
assert receive(first, jobs, WaitTimeSeconds=1) == []
(dead,) = receive(second, failed, WaitTimeSeconds=20)
assert (dead["Body"], dead["MessageId"]) == ("failing", failing["MessageId"]), dead
assert dead["Attributes"]["ApproximateReceiveCount"] == "4", dead
first.change_message_visibility(QueueUrl=failed, ReceiptHandle=dead["ReceiptHandle"], VisibilityTimeout=0)
first.start_message_move_task(SourceArn=policy["deadLetterTargetArn"])
assert [message["Body"] for message in receive(second, jobs, WaitTimeSeconds=20)] == ["failing"]
(task,) = second.list_message_move_tasks(SourceArn=policy["deadLetterTargetArn"])["Results"]
assert task["Status"] == "COMPLETED", task
print("passed")
