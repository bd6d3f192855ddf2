"""Checks where AWS's settings send the requests:  s3_settings.py BUCKET_CALL [--botocore]

Without the option, it compares bucket-call with the table CASES. With it, it compares bucket-call with botocore, for
that table and for combinations of the settings that choose among Amazon's hosts. Neither program sends a request.
"""
import itertools
import os
import re
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path


@dataclass
class Case:
    """`result` is "URL REGION KEY_ID", or "!" and a part of the refusal. In the files, "|" ends a line."""
    variables: str
    config: str
    credentials: str
    result: str | None
    bucket: str = "bkt"
    differs: str = ""  # why botocore comes to another result


def keys(name):
    return f"aws_access_key_id={name}|aws_secret_access_key=s|"


ENV = "AWS_ACCESS_KEY_ID=e AWS_SECRET_ACCESS_KEY=s "
ROLE = "AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_ROLE_ARN=role "  # the result then ends with the URL of STS
TWO = f"[default]|{keys('d')}[p]|{keys('p')}"
AMAZON = "https://bkt.s3.us-east-1.amazonaws.com us-east-1"
OWN = "http://own.test/bkt us-east-1"
URL = "endpoint_url=http://own.test|"
OTHER = "endpoint_url=http://other.test|"
VIRTUAL = "[default]|s3=| addressing_style=virtual"
FAST = "[default]|s3=| use_accelerate_endpoint=true"

CASES = [
    # profiles
    Case("", "", TWO, f"{AMAZON} d"),
    Case("AWS_PROFILE=p", "", TWO, f"{AMAZON} p"),
    Case("AWS_DEFAULT_PROFILE=p", "", TWO, f"{AMAZON} p"),
    Case("AWS_DEFAULT_PROFILE=p AWS_PROFILE=p", "", TWO, f"{AMAZON} p"),
    Case("AWS_DEFAULT_PROFILE=p AWS_PROFILE=default", "", TWO, "!differ"),
    Case(ENV + "AWS_PROFILE=misspelt", "", TWO, "!profile [misspelt]"),
    Case(ENV + "AWS_PROFILE=default", "", "", "!profile [default]"),
    Case(ENV + "AWS_PROFILE=p", f"[p]|{URL}", "", "!profile [p]"),
    Case(ENV + "AWS_PROFILE=a~b", f'[profile "a b"]|{URL}', "", f"{OWN} e"),
    Case(ENV + "AWS_PROFILE=p", f"[profile\t'p']|{URL}", "", f"{OWN} e"),
    Case(ENV, f"[profile default]|{URL}", "", f"{OWN} e"),
    Case("", "[default]|role_arn=r|source_profile=p", TWO, "!source_profile"),
    # the two files
    Case(ENV, "", f"[default]|{URL}region=garage", "http://own.test/bkt garage e"),
    Case(ENV, f"[default]|{OTHER}region=r", f"[default]|{URL}", "http://own.test/bkt r e"),
    Case(ENV, f"[default]|{OTHER}", "[default]|endpoint_url=", f"{AMAZON} e"),
    Case(ENV, VIRTUAL, f"[default]|{URL}s3=| max_queue_size=1", f"{OWN} e"),
    Case(ENV + "AWS_CONFIG_FILE=~/.aws/config", f"[default]|{URL}", "", f"{OWN} e"),
    Case(ENV + "AWS_SHARED_CREDENTIALS_FILE=$HOME/.aws/credentials", "", f"[default]|{URL}", "!cannot open"),
    Case(ENV + "AWS_SHARED_CREDENTIALS_FILE=absent", "", "", f"{AMAZON} e"),
    Case(ENV, "[default]|Endpoint_URL: http://own.test", "", f"{OWN} e"),
    Case(ENV, "[default]|region eu-west-1", "", "!line 2 lacks"),
    Case(ENV, "[default]|endpoint_url=| http://own.test", "", "!line 3 lacks"),
    Case(ENV, f"[default]|output=json| {URL}", "", "!line 3 is indented"),
    Case(ENV, URL, "", "!line 1 precedes"),
    Case(ENV, f"[DEFAULT]|{URL}[default]", "", "![DEFAULT]"),
    Case(ENV, f"[default]|{URL}[profile default]", "", "!second section"),
    # URLs
    Case(ENV + "AWS_ENDPOINT_URL=http://own.test", f"[default]|{OTHER}", "", f"{OWN} e"),
    Case(ENV + "AWS_ENDPOINT_URL=http://other.test AWS_ENDPOINT_URL_S3=http://own.test", "", "", f"{OWN} e"),
    Case(ENV, f"[services s]|s3=| {URL}", f"[default]|services=s|{OTHER}", f"{OWN} e"),
    Case(ENV, f"[default]|services=s|{URL}[services s]|sqs=| {OTHER}", "", f"{OWN} e"),
    Case(ENV, "[default]|services=misspelt", "", "!lacks the section"),
    Case(ENV + "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=True AWS_ENDPOINT_URL=http://own.test", "", "", f"{AMAZON} e"),
    Case(ENV, f"[default]|{URL}ignore_configured_endpoint_urls=true", "", f"{AMAZON} e"),
    Case(ENV + "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=false",
         f"[default]|{URL}ignore_configured_endpoint_urls=true", "", f"{OWN} e"),
    Case(ENV + "AWS_ENDPOINT_URL=http://own.test", VIRTUAL, "", "http://bkt.own.test us-east-1 e"),
    Case(ENV + "AWS_ENDPOINT_URL=http://127.0.0.1:9", VIRTUAL, "", "http://127.0.0.1:9/bkt us-east-1 e"),
    Case(ENV + "AWS_ENDPOINT_URL=http://own.test AWS_USE_FIPS_ENDPOINT=true", "", "", f"{OWN} e"),
    Case(ENV + "AWS_ENDPOINT_URL=http://own.test", FAST, "", "!use_accelerate_endpoint"),
    Case(ENV + "AWS_DATA_PATH=models", "", "", "!AWS_DATA_PATH"),
    # Amazon's hosts
    Case(ENV + "AWS_DEFAULT_REGION=eusc-de-east-1", "[default]|region=r", "",
         "https://bkt.s3.eusc-de-east-1.amazonaws.eu eusc-de-east-1 e"),
    Case(ENV + "AWS_USE_FIPS_ENDPOINT=true", "", "", "https://bkt.s3-fips.us-east-1.amazonaws.com us-east-1 e"),
    Case(ENV + "AWS_USE_FIPS_ENDPOINT=false", "[default]|use_fips_endpoint=true", "", f"{AMAZON} e"),
    Case(ENV + "AWS_USE_FIPS_ENDPOINT=1", "", "", "!must be true or false"),
    Case(ENV + "AWS_USE_FIPS_ENDPOINT=true AWS_DEFAULT_REGION=cn-north-1", "", "", "!no host for FIPS"),
    Case(ENV, "", "[default]|use_dualstack_endpoint=true",
         "https://bkt.s3.dualstack.us-east-1.amazonaws.com us-east-1 e"),
    Case(ENV, FAST, "", "https://bkt.s3-accelerate.amazonaws.com us-east-1 e"),
    Case(ENV, "[default]|s3=| us_east_1_regional_endpoint=legacy", "", "https://bkt.s3.amazonaws.com us-east-1 e"),
    Case(ENV, "[default]|s3_us_east_1_regional_endpoint=legacy", "", "https://bkt.s3.amazonaws.com us-east-1 e"),
    Case(ENV, "[default]|defaults_mode=standard", "", f"{AMAZON} e"),
    Case(ENV + "AWS_DEFAULT_REGION=fips-us-east-1", "", "", "!AWS_USE_FIPS_ENDPOINT"),
    Case(ENV + "AWS_DEFAULT_REGION=aws-global", "", "", "!must be a name"),
    Case(ENV, VIRTUAL, "", "https://s3.us-east-1.amazonaws.com/a.b us-east-1 e", "a.b"),
    Case(ENV, "", "", "!directory buckets", "bkt--use1-az4--x-s3"),
    # STS
    Case(ROLE + "AWS_USE_FIPS_ENDPOINT=true", f"[default]|region=us-east-1|services=s|[services s]|s3=| {URL}", "",
         f"{OWN} https://sts-fips.us-east-1.amazonaws.com"),
    Case(ROLE, "", f"[default]|{URL}", f"{OWN} http://own.test"),
    Case(ROLE + "AWS_ENDPOINT_URL_STS=http://sts.test", "", "", f"{AMAZON} http://sts.test"),
    Case(ROLE, "[default]|region=us-east-1|sts_regional_endpoints=legacy", "", f"{AMAZON} https://sts.amazonaws.com"),
    # deliberate differences
    Case(ENV + "AWS_REGION=r", "", "", "https://bkt.s3.r.amazonaws.com r e",
         differs="only the AWS CLI reads AWS_REGION"),
    Case(ENV + "AWS_ENDPOINT_URL=http://127.0.0.1", VIRTUAL, "", "http://127.0.0.1/aaa.bbb us-east-1 e", "aaa.bbb",
         differs="it puts the name before the address"),
    Case(ENV + "AWS_PROFILE=", "", "", f"{AMAZON} e", differs="an empty variable is not unset"),
    Case(ENV, "[default]|endpoint_url=http://own.test # ours", "", f"{OWN} e",
         differs="the comment belongs to the value"),
    Case(ENV, f"[default]|s3=| {URL}", "", f"{OWN} e", differs="only a plugin of the AWS CLI reads it there"),
]

# A setting of botocore that matches neither pattern is new, and must be examined.
COVERED = (
    "profile|region|data_path|config_file|credentials_file|use_(fips|dualstack|accelerate)_endpoint|addressing_style|"
    "ignore_configured_endpoint_urls|sts_regional_endpoints|us_east_1_regional_endpoint|defaults_mode")
IRRELEVANT = (  # to the host of a plain bucket and of STS; no metadata service is contacted
    ".*metadata.*|imds_.*|csm_.*|ca_bundle|api_versions|parameter_validation|retry_mode|max_attempts|user_agent_appid|"
    "tcp_keepalive|.*(compression|checksum|signing).*|auth_scheme_preference|endpoint_discovery_enabled|use_arn_region|"
    "account_id_endpoint_mode|disable_host_prefix_injection|s3_disable_(multiregion_access_points|express_session_auth)"
)


def prepare(case, home):
    """Writes the files, and returns the environment. A "~" within a word of a variable stands for a blank."""
    for name in "config", "credentials":
        (home / ".aws" / name).write_text(getattr(case, name).replace("|", "\n") + "\n")
    pairs = (re.sub(r"\b~\b", " ", word).split("=", 1) for word in case.variables.split())
    return {"HOME": str(home), **dict(pairs)}


def ours(case, environment):
    done = subprocess.run([sys.argv[1], f"s3://{case.bucket}"], env=environment, capture_output=True, text=True)
    assert done.returncode in (0, 1), done
    return f"!{done.stderr}" if done.returncode else done.stdout.strip()


class Botocore:
    class Stopped(Exception):
        """Ends a call before its request is sent."""

    def __init__(self):
        import botocore.session
        from botocore import configprovider
        assert not Path("/proc/net/route").read_text().splitlines()[1:], "this needs an empty network namespace"
        settings = [*configprovider.BOTOCORE_DEFAUT_SESSION_VARIABLES, *configprovider.DEFAULT_S3_CONFIG_VARS]
        assert not (new := [s for s in settings if not re.fullmatch(f"{COVERED}|{IRRELEVANT}", s)]), new
        self.new_session = botocore.session.Session
        self.loader = self.new_session().get_component("data_loader")
        self.partitions = self.loader.load_data("partitions")["partitions"]

    def request(self, client, operation, **parameters):
        def stop(request, **_):
            raise self.Stopped(request)

        client.meta.events.register("before-send", stop)
        try:
            getattr(client, operation)(**parameters)
        except self.Stopped as stopped:
            return stopped.args[0]
        raise AssertionError("the request was not stopped")

    def result(self, case, environment):
        """botocore gets RaftKV's defaults, which are us-east-1 and its regional host."""
        from botocore.exceptions import BotoCoreError
        os.environ.clear()
        os.environ.update(environment, AWS_EC2_METADATA_DISABLED="true")
        if not re.search(r"\bregion\b", case.config + case.credentials):
            os.environ.setdefault("AWS_DEFAULT_REGION", "us-east-1")
        if "us_east_1_regional_endpoint" not in case.config:
            os.environ["AWS_S3_US_EAST_1_REGIONAL_ENDPOINT"] = "regional"
        has_role = "AWS_ROLE_ARN" in environment
        session = self.new_session()
        session.register_component("data_loader", self.loader)
        if has_role:
            session.set_credentials("unused", "s")
        try:
            request = self.request(session.create_client("s3"), "get_object", Bucket=case.bucket, Key="key")
            signature = request.headers["Authorization"].decode()
            key_id, region = re.search(r"Credential=(\w+)/\d+/([^/]+)", signature).groups()
            if has_role:
                key_id = self.request(session.create_client("sts"), "assume_role_with_web_identity",
                                      RoleArn="r" * 20, RoleSessionName="me", WebIdentityToken="token").url.rstrip("/")
        except (BotoCoreError, ValueError) as error:
            return f"!{error}"
        return f"{request.url.removesuffix('/key')} {region} {key_id}"

    def combinations(self):
        switches = ["use_fips_endpoint=true|", "use_dualstack_endpoint=true|",
                    "sts_regional_endpoints=legacy|s3_us_east_1_regional_endpoint=legacy|"]
        groups = ["", "s3=| use_dualstack_endpoint=true", "s3=| use_accelerate_endpoint=true",
                  "s3=| addressing_style=path"]
        for region in [p["outputs"]["implicitGlobalRegion"] for p in self.partitions] + ["garage"]:
            its_groups = groups if region in ("us-east-1", "cn-northwest-1") else [""]
            for *chosen, group in itertools.product(*(["", s] for s in switches), its_groups):
                yield Case(ROLE, f"[default]|region={region}|{''.join(chosen)}{group}", "", None)
        for region in (r for p in self.partitions for r in p["regions"] if not r.endswith("-global")):
            yield Case(ROLE, f"[default]|region={region}|sts_regional_endpoints=legacy", "", None)
        urls = ["", URL, "endpoint_url=https://own.test:9/path/|",
                "endpoint_url=https://s3-accelerate.amazonaws.com|"]
        buckets = ["bkt", "aaa.bbb", "Old_Name", "bkt-"]
        for url, style, bucket in itertools.product(urls, ["auto", "path", "virtual"], buckets):
            yield Case(ENV, f"[default]|region=eu-west-1|{url}s3=| addressing_style={style}", "", None, bucket)


def is_right(case, got, theirs):
    if theirs is None:
        return case.result[1:] in got and got[0] == "!" if case.result[0] == "!" else got == case.result
    if got[0] == "!":  # only the table, and acceleration where Amazon has none, may be refused if botocore accepts them
        return theirs[0] == "!" or case.result is not None or "use_accelerate_endpoint" in got
    return (got == theirs) != bool(case.differs)


def main():
    botocore = Botocore() if sys.argv[2:] == ["--botocore"] else None
    cases = [*CASES, *(botocore.combinations() if botocore else [])]
    failures = 0
    with tempfile.TemporaryDirectory() as home:
        Path(home, ".aws").mkdir()
        for case in cases:
            environment = prepare(case, Path(home))
            got = ours(case, environment)
            is_compared = botocore and "source_profile" not in case.config  # botocore would ask STS for that role
            theirs = botocore.result(case, environment) if is_compared else None
            if not is_right(case, got, theirs):
                failures += 1
                print(f"{case}\n  RaftKV:   {got}\n  botocore: {theirs}")
    print(f"{len(cases)} cases, {failures} wrong")
    return failures > 0


if __name__ == "__main__":
    sys.exit(main())
