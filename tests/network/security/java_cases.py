"""What Java and Kafka make of subjects, mapping rules and host names.

The unit tests compare Quorate with these tables, and tests/e2e/java/security compares Java with them.
"""

import ipaddress

from cryptography import x509
from cryptography.x509.name import _ASN1Type as Type

from tests.rigs.pki import authority, issue

CA = authority("ca")

CN, C, L, ST, STREET, ORG, OU = (f"2.5.4.{number}" for number in (3, 6, 7, 8, 9, 10, 11))
UID, DC = "0.9.2342.19200300.100.1.1", "0.9.2342.19200300.100.1.25"
EMAIL, SERIAL, TITLE, POSTAL_CODE = "1.2.840.113549.1.9.1", "2.5.4.5", "2.5.4.12", "2.5.4.17"


def subject(*parts):
    """The most specific part first. A part is (identifier, value[, type]), or a list of them."""

    def attribute(identifier, *value):
        return x509.NameAttribute(x509.ObjectIdentifier(identifier), *value)

    lists = [part if isinstance(part, list) else [part] for part in reversed(parts)]
    return x509.Name([x509.RelativeDistinguishedName([attribute(*one) for one in part]) for part in lists])


SAME = None
SUBJECTS = [  # the subject, Java's spelling, that of release 0.1.0
    (subject((CN, "alice")), "CN=alice", SAME),
    (
        subject((CN, "jo"), (OU, "Ops"), (ORG, "Acme"), (L, "Ulm"), (ST, "BW"), (C, "DE")),
        "CN=jo,OU=Ops,O=Acme,L=Ulm,ST=BW,C=DE",
        SAME,
    ),
    (subject((C, "DE"), (OU, "b"), (OU, "a"), (CN, "jo")), "C=DE,OU=b,OU=a,CN=jo", SAME),
    (subject((UID, "jo"), (DC, "example"), (DC, "org")), "UID=jo,DC=example,DC=org", SAME),
    (subject((CN, "jo"), (STREET, "1 Main St.")), "CN=jo,STREET=1 Main St.", SAME),
    (subject((CN, "Doe, Jo"), (ORG, "A+B; C")), r"CN=Doe\, Jo,O=A\+B\; C", SAME),
    (subject((CN, '"<a\\b>"')), r"CN=\"\<a\\b\>\"", SAME),
    (subject((CN, "*.kafka.test"), (ORG, "R&D/x@y:z")), "CN=*.kafka.test,O=R&D/x@y:z", SAME),
    (subject((CN, "Jürgen 卡夫卡 😀")), "CN=Jürgen 卡夫卡 😀", SAME),
    (subject((CN, " jo ")), r"CN=\ jo\ ", SAME),
    (subject((CN, "#1")), r"CN=\#1", SAME),
    (subject([(CN, "a"), (UID, "b")], (ORG, "c")), "CN=a+UID=b,O=c", SAME),
    (subject([(CN, "longer"), (OU, "b")]), "OU=b+CN=longer", SAME),
    (subject((CN, "jo", Type.T61String), (ORG, "x", Type.PrintableString)), "CN=jo,O=x", SAME),
    (subject((EMAIL, "a@b"), (CN, "jo")), "1.2.840.113549.1.9.1=#1603614062,CN=jo", SAME),
    (subject((SERIAL, "42"), (TITLE, "Dr")), "2.5.4.5=#13023432,2.5.4.12=#0c024472", SAME),
    (subject((TITLE, "x" * 130)), "2.5.4.12=#0c8182" + "78" * 130, SAME),
    (subject((CN, "team=red")), r"CN=team\=red", "CN=team=red"),
    (subject((CN, "node#1")), r"CN=node\#1", "CN=node#1"),
    (subject((CN, "  jo  ")), r"CN=\ \ jo\ \ ", r"CN=\  jo \ "),
    (subject((CN, "a\0b")), r"CN=a\00b", "CN=a\0b"),
    (subject((CN, "jo"), (POSTAL_CODE, "1234")), "CN=jo,2.5.4.17=#0c0431323334", "CN=jo,postalCode=1234"),
    (subject((POSTAL_CODE, "12", Type.NumericString)), "2.5.4.17=#12023132", "postalCode=12"),
    (subject((TITLE, "Dr", Type.PrintableString)), "2.5.4.12=#13024472", "2.5.4.12=#0c024472"),
    (subject((SERIAL, "42", Type.UTF8String)), "2.5.4.5=#0c023432", "2.5.4.5=#13023432"),
    (subject(("2.5.4.15", "Bank")), "2.5.4.15=#0c0442616e6b", "businessCategory=Bank"),
    (subject(("2.5.4.97", "X-1")), "2.5.4.97=#0c03582d31", "organizationIdentifier=X-1"),
    (
        subject(("1.3.6.1.4.1.311.60.2.1.3", "DE")),
        "1.3.6.1.4.1.311.60.2.1.3=#13024445",
        "jurisdictionCountryName=DE",
    ),
    (subject(("2.999.70000", "x")), "2.999.70000=#0c0178", "2.999.70000=x"),
    (subject((CN, "j", Type.UniversalString)), "CN=#1c040000006a", "CN=j"),
]

ALICE = "CN=alice,OU=Ops,O=Example"
RULES = [  # the rules, a name, the user; None: no rule matches
    ("DEFAULT", ALICE, ALICE),
    ("RULE:^CN=(.*?),.*$/$1/", ALICE, "alice"),
    ("RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/U", ALICE, "ALICE@OPS"),
    ("RULE:^CN=(.*?),.*$/$1-X/L", ALICE, "alice-x"),
    ("RULE:^OU=.*$/none/,RULE:^CN=(.*?),.*$/second-$1/,DEFAULT", ALICE, "second-alice"),
    (", RULE:^OU=.*$/none/ ,, DEFAULT,", ALICE, ALICE),
    (r"RULE:^CN=(.*?),OU=Ops,O=Example$/a\/b/", ALICE, "a/b"),
    ("RULE:^CN=alice/short/", ALICE, None),
    ("RULE:^CN=bob,.*$/bob/", ALICE, None),
    # replacements
    ("RULE:^CN=(?<who>[^,]+),OU=(?<unit>[^,]+).*$/${unit}.$1/", ALICE, "Ops.alice"),
    ("RULE:^CN=(a)(l)(i)(c)(e)(,)(O)(U)(=)(Ops).*$/$10$11/", ALICE, "Opsa1"),
    ("RULE:^CN=(\\w+),.*$/$1@$4/", ALICE, "alice@$4"),
    (r"RULE:^CN=(\w+)(x)?,.*$/\$$1$2\\$0/", "CN=a,b", r"$a\CN=a,b"),
    ("RULE:(.*)/<$1>/", "CN=a", "<CN=a><>"),
    ("RULE:.*?/-/", "CN=a", "-C-N-=-a-"),
    ("RULE:CN=(.*?)/$1/", "CN=a", "a"),
    # classes
    (r"RULE:^CN=(\p{Alnum}+)\p{Punct}\P{Lower}.*$/$1/", ALICE, "alice"),
    (r"RULE:^CN=(\p{Alpha}+)$/$1/", "CN=jürgen", None),
    (r"RULE:^CN=(\w+)$/$1/", "CN=jürgen", None),
    (r"RULE:(?U)^CN=(\w+) (\p{Alpha}+)$/$1$2/", "CN=jürgen ö", "jürgenö"),
    (r"RULE:^CN=(\p{Lu}\pL+)\h(\p{IsAlphabetic}\p{javaLowerCase})$/$2$1/", "CN=Über öl", "ölÜber"),
    (r"RULE:^CN=([\p{L}\d._-]+).*$/$1/", "CN=jü.1-x,O=y", "jü.1-x"),
    (r"RULE:^CN=([a-z&&[^c-e]]+).*$/$1/", ALICE, "ali"),
    (r"RULE:^CN=([a[k-m][i]]+).*$/$1/", ALICE, "ali"),
    (r"RULE:^CN=([^\W[c]]+).*$/$1/", ALICE, "ali"),
    (r"RULE:^CN=([]\w-.]+)$/$1/", "CN=a-]b.", "a-]b."),
    (r"RULE:^CN=([[:alpha:]]+).*$/$1/", ALICE, "al"),
    (r"RULE:^CN=((\\, *|\w)+)(,.*|$)/$1/", r"CN=Doe\, Jo,O=x", r"Doe\, Jo"),
    # escapes, flags, groups
    (r"RULE:\ACN=\Q*.a(\E(\w+)\z/$1/", "CN=*.a(b", "b"),
    (r"RULE:^\x43\u004e\075\x{61}(.*)\Z/$1/", "CN=ab", "b"),
    ("RULE:^(?i)cn=([A-Z]+),ou=.*$/$1/", ALICE, "alice"),
    ("RULE:^((?i)cn)=ALICE.*$/$1/", ALICE, None),
    ("RULE:(?i)^cn=(?-i:ALICE).*$/x/", ALICE, None),
    ("RULE:(?i)^CN=Ü$/x/", "CN=ü", None),
    ("RULE:(?iu)^CN=Ü$/x/", "CN=ü", "x"),
    (r"RULE:(?x) ^CN= (\w+) , .* # the rest/$1/", ALICE, "alice"),
    (r"RULE:^CN=(?<a>\w++),O=\k<a>,L=\1$/$1/", "CN=x,O=x,L=x", "x"),
    (r"RULE:^(?=.*\bOU=Ops\b)(?>CN=)(?<![,;])(\w{2,3}?)(?!i).*$/$1/", ALICE, "ali"),
    ("RULE:^CN=([^,]++),.*$/$1/", ALICE, "alice"),
    ("RULE:^CN=([^,]*+)e,.*$/$1/", ALICE, None),
    (r"RULE:(?U)^CN=(admin)\b.*$/$1/", "CN=adminü", None),
    (r"RULE:(?U)^CN=(ü)\b.*$/$1/", "CN=ü-x", "ü"),
    (r"RULE:(?U)^CN=(\w+)$/$1/", "CN=a²", None),
    (r"RULE:(?iu)^CN=(\p{Alpha}+)$/$1/", "CN=\u212a", None),
    (r"RULE:^(?=.*OU=(Ops|Dev))CN=(\w+).*$/$2@$1/", ALICE, "alice@Ops"),
    (",", ALICE, None),
    ("RULE:^CN=(.*)$/$1/", "CN=a\u2028b", None),
]

# Where JDK 25 gives another principal than JDK 17, Quorate keeps the one that its clients already have.
KEPT_SUBJECTS = [  # the subject, Quorate's spelling, that of JDK 25
    (subject((CN, "jo", Type.BMPString)), r"CN=\00j\00o", "CN=jo"),
    (subject((CN, "ü", Type.T61String)), "CN=ü", "CN=Ã¼"),
]
KEPT_RULES = [  # the rules, the name, Quorate's user, that of JDK 25
    (r"RULE:^CN=(admin)\b.*$/$1/", "CN=adminü", None, "admin"),
    (r"RULE:^CN=(ü)\b.*$/$1/", "CN=ü-x", "ü", None),
]

HOSTS = [  # the common name, the alternative names, the host, whether they match
    ("x", ["kafka.test"], "KAFKA.test", True),
    ("x", ["a.test", "Kafka.Test"], "kafka.test", True),
    ("x", ["kafka.test"], "kafka.test.", True),
    ("x", ["kafka.test"], "kafka", False),
    ("x", ["kafka.test"], "a.kafka.test", False),
    ("kafka.test", [], "kafka.test", True),
    ("*.kafka.test", [], "a.kafka.test", True),
    ("kafka.test", ["127.0.0.1"], "kafka.test", True),
    ("kafka.test", ["other.test"], "kafka.test", False),
    ("x", ["*.kafka.test"], "a.kafka.test", True),
    ("x", ["*.kafka.test"], "kafka.test", False),
    ("x", ["*.kafka.test"], "a.b.kafka.test", False),
    ("x", ["*.kafka"], "a.kafka", True),
    ("x", ["*.*.svc.test"], "kafka-0.ns.svc.test", False),
    ("x", ["kafka-0.*.svc.test"], "kafka-0.ns.svc.test", False),
    ("x", ["kafka-*.svc.test"], "kafka-0.svc.test", True),
    ("x", ["k*a-*.svc.test"], "kafka-0.svc.test", True),
    ("x", ["kafka-*.svc.test"], "other-0.svc.test", False),
    ("x", ["*"], "kafka", False),
    ("x", ["kafka.*"], "kafka.test", False),
    ("x", ["k?fk[a].test"], "kafka.test", False),
    ("x", ["xn--bcher-kva.test"], "bücher.test", True),
    ("x", ["127.0.0.1"], "127.0.0.1", True),
    ("x", ["127.0.0.1"], "127.0.0.2", False),
    ("x", ["127.0.0.1"], "localhost", False),
    ("x", ["::1"], "0:0:0:0:0:0:0:1", True),
    ("x", ["127.0.0.1"], "::ffff:127.0.0.1", True),
    ("127.0.0.1", [], "127.0.0.1", False),
    ("x", ["*.0.0.1"], "127.0.0.1", False),
]


def server_certificate(common_name, names):
    def alternative(name):
        try:
            return x509.IPAddress(ipaddress.ip_address(name))
        except ValueError:
            return x509.DNSName(name)

    return issue(common_name, CA, host=[alternative(name) for name in names])
