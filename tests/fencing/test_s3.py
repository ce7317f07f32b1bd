"""The page on S3, against a store that checks signatures."""

import io
import sys

import pytest

from servers import Gate, Minio, shell

OBJECT = {"Bucket": "reports", "Key": "daily"}
CLUSTER = "77b1c0de00c0ffee"


@pytest.fixture
def minio(stack):
    return stack.enter_context(Minio())


@pytest.fixture
def gate(stack, minio):
    return stack.enter_context(Gate(minio))


def take_over(gate, fence, cluster=CLUSTER):
    shell(f"curl -fsS -X OPTIONS -H 'Palisade-Fence: {fence}' -H 'Palisade-Cluster: {cluster}' {gate.address}")


def test_boto3_and_curl_write_plain_objects(minio, gate, cluster, tmp_path):
    shell(f'{sys.executable} -c "$PROGRAM"', PROGRAM=gate.example("boto3"), **minio.client, **cluster.variables)
    assert minio.content() == b"new"

    def curl(fence, **changed):
        (tmp_path / "report.csv").write_text(fence)
        return shell(gate.example("aws-sigv4"), tmp_path, False, PALISADE_FENCE=fence, **minio.client | changed)

    # Later than any epoch that the cluster has granted.
    old, new = (f"report@{epoch}/{epoch}" for epoch in (2**62, 2**62 + 1))
    assert "no_takeover" in curl(new)
    take_over(gate, new, cluster.id())
    assert "Error" not in curl(new)
    assert "superseded" in curl(old)
    assert "SignatureDoesNotMatch" in curl(new, AWS_SECRET_ACCESS_KEY="wrong")
    assert minio.content() == new.encode()


def test_a_takeover_shuts_out_every_kind_of_write(minio, gate, monkeypatch):
    for name, value in minio.client.items():
        monkeypatch.setenv(name, value)
    exec(gate.example("boto3").split("\nwith ")[0], example := {})
    old, new = map(example["fenced_s3"], ["report@1/1", "report@2/2"])
    large = bytes(range(256)) * 40_000
    take_over(gate, "report@1/1")
    old.upload_fileobj(io.BytesIO(large), **OBJECT)
    upload = OBJECT | {"UploadId": old.create_multipart_upload(**OBJECT)["UploadId"]}
    parts = [{"PartNumber": 1, "ETag": old.upload_part(**upload, PartNumber=1, Body=b"late")["ETag"]}]
    take_over(gate, "report@2/2")
    assert new.get_object(**OBJECT)["Body"].read() == large
    for late in (
        lambda: old.put_object(**OBJECT, Body=large),
        lambda: old.copy_object(**OBJECT, CopySource=OBJECT),
        lambda: old.delete_object(**OBJECT),
        lambda: old.upload_part(**upload, PartNumber=2, Body=b"late"),
        lambda: old.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}),
    ):
        with pytest.raises(old.exceptions.ClientError, match=r"\(412\)"):
            late()
    with pytest.raises(old.exceptions.ClientError, match=r"\(403\)"):
        old.delete_objects(Bucket="reports", Delete={"Objects": [{"Key": "daily"}]})
    assert minio.content() == large
