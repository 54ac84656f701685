"""The identity of a Kerberos principal. Apache's own classes are the control for each case."""

import subprocess

import pytest

from quorate.network.security.kerberos_names import NameMapping, parse_rules
from tests.e2e.conftest import WITHIN_S, needs
from tests.e2e.java.artifacts import CURATOR, CURATOR_POM, QUICK_START, class_path

CASES = [
    # the rules, what is removed, the principal, and its identity
    ("DEFAULT", "", "nn/h@A.COM", "nn/h@A.COM"),
    ("DEFAULT", "host", "nn/h@A.COM", "nn@A.COM"),
    ("DEFAULT", "realm", "nn/h@A.COM", "nn/h"),
    ("DEFAULT", "host realm", "nn/h@A.COM", "nn"),
    ("DEFAULT", "host realm", "joe@A.COM", "joe"),
    ("DEFAULT", "host realm", "joe@B.COM", "joe@B.COM"),
    ("DEFAULT", "host realm", "nn/h@a.com", "nn/h@a.com"),
    ("RULE:[1:$1@$0](.*@B.COM)s/@.*//DEFAULT", "host realm", "joe@B.COM", "joe"),
    ("RULE:[1:$1@$0](.*@B.COM)s/@.*//DEFAULT", "host realm", "nn/h@B.COM", "nn/h@B.COM"),
    ("RULE:[2:$1@$0](nn@A.COM)s/.*/hdfs/ DEFAULT", "host realm", "nn/h@A.COM", "hdfs"),
    ("RULE:[2:$1@$0](nn@A.COM)s/.*/hdfs/ DEFAULT", "", "nn/h@A.COM", "hdfs/h@A.COM"),
    ("RULE:[2:$1@$0](nn@A.COM)s/.*/hdfs/ DEFAULT", "host realm", "xnn/h@A.COM", "xnn"),
    ("RULE:[2:$1](nn)s/.*/hdfs/ DEFAULT", "host realm", "nnx/h@A.COM", "nnx"),
    ("RULE:[2:$1]s/.*/x/g", "host realm", "nn/h@A.COM", "xx"),
    ("RULE:[1:$1]s/a/o/", "host realm", "banana@B.COM", "bonana"),
    ("RULE:[1:$1]s/a/o/g", "host realm", "banana@B.COM", "bonono"),
    ("RULE:[1:$1]s/a*?/-/g", "host realm", "ba@B.COM", "-b-a-"),
    (r"RULE:[2:$2;$1]s/(\p{Lower}+);(.*)/$2_$1/", "host realm", "nn/h@B.COM", "nn_h"),
    ("RULE:[2:$2](root)RULE:[2:$1]", "host realm", "joe/root@B.COM", "root"),
    ("RULE:[2:$2](root)RULE:[2:$1]", "host realm", "joe/h@B.COM", "joe"),
    ("RULE:[1:$1@B.COM] DEFAULT", "host realm", "joe@A.COM", "joe@A.COM"),
]
_CONTROL = """
import javax.security.auth.callback.Callback;
import javax.security.sasl.AuthorizeCallback;
import org.apache.zookeeper.server.auth.*;

public class Control {
    public static void main(String[] cases) throws Exception {
        for (int i = 0; i < cases.length; i += 3) {
            System.setProperty("zookeeper.security.auth_to_local", cases[i]);
            System.setProperty("zookeeper.kerberos.removeHostFromPrincipal", "" + cases[i + 1].contains("host"));
            System.setProperty("zookeeper.kerberos.removeRealmFromPrincipal", "" + cases[i + 1].contains("realm"));
            KerberosName.setConfiguration();
            AuthorizeCallback login = new AuthorizeCallback(cases[i + 2], cases[i + 2]);
            new SaslServerCallbackHandler(java.util.Map.<String, String>of()).handle(new Callback[] {login});
            System.out.println("identity " + login.getAuthorizedID());
        }
    }
}
"""


@pytest.mark.parametrize(("rules", "removed", "principal", "identity"), CASES)
def test_a_principal_gets_its_identity(rules, removed, principal, identity):
    mapping = NameMapping(
        default_realm="A.COM",
        rules=parse_rules(rules),
        removes_host="host" in removed,
        removes_realm="realm" in removed,
    )

    assert mapping.identity(principal) == identity


@pytest.mark.slow
def test_apaches_server_gives_the_same_identities(tmp_path):
    needs("java")
    (tmp_path / "Control.java").write_text(_CONTROL)
    (tmp_path / "krb5.conf").write_text("[libdefaults]\ndefault_realm = A.COM\n")
    java = ["java", *QUICK_START, f"-Djava.security.krb5.conf={tmp_path}/krb5.conf"]
    arguments = [word for case in CASES for word in case[:3]]
    command = [*java, "-cp", class_path(CURATOR, CURATOR_POM), tmp_path / "Control.java", *arguments]

    done = subprocess.run(command, capture_output=True, text=True, timeout=2 * WITHIN_S)

    printed = [line for line in done.stdout.splitlines() if line.startswith("identity ")]
    assert printed == [f"identity {identity}" for *_, identity in CASES], done.stderr


@pytest.mark.parametrize("principal", ["joe", "a/b/c@A.COM", r"joe\@A.COM@B.COM", r"nn\/h@A.COM"])
def test_a_principal_of_another_form_gets_no_identity(principal):
    with pytest.raises(ValueError, match="is neither"):
        NameMapping(default_realm="A.COM").identity(principal)


@pytest.mark.parametrize(
    ("rules", "why"),
    [
        ("DEFAULT,DEFAULT", "is not a rule"),
        ("RULE:[1:$1]s/a/b//L", "is not a rule"),
        ("RULE:[1:$2]", r"only \$0 to \$1"),
        ("RULE:[1:$]", r"only \$0 to \$1"),
        ("RULE:[1:$1]([a)", "not a valid regular expression"),
    ],
)
def test_an_invalid_rule_is_refused(rules, why):
    with pytest.raises(ValueError, match=why):
        parse_rules(rules)
