"""A CIB, pcs output and crmsh output are read into the same tree, and no reader drops any input."""

import os
import random
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from aisexec_tools.importing.accounting import Outcome, account
from aisexec_tools.importing.command import translate
from aisexec_tools.importing.pacemaker_forms import read
from aisexec_tools.importing.pacemaker_forms.tree import (
    DEPTH_MAX,
    ITEMS_MAX,
    LINES_MAX,
    STATEMENT_MAX,
    UNKNOWN_MAX,
    WORDS_MAX,
)
from aisexec_tools.importing.reading import UnreadableError

pytestmark = pytest.mark.tier("ci")

FOLDER = Path(__file__).with_name("pacemaker_forms")
SAMPLES = {path.name: path.read_text() for path in sorted(FOLDER.iterdir()) if path.suffix != ".md"}
PRINTED = [name for name in SAMPLES if not name.endswith(".xml")]

NAMED = ("primitive", "group", "clone", "bundle", "template", "resource_ref", "obj_ref", "tag", "alert")
"""The elements whose ids all forms print."""


def paths(element, above=""):
    """Return the tree as one line for each leaf. Only the members of groups and sets keep their order."""
    if element.tag in ("remark", "status"):
        return set()
    attributes = {
        name: "false" if value == "0" and name in ("sequential", "require-all", "symmetrical") else value
        for name, value in sorted(element.attributes.items())
        if element.tag != "cib" and (name != "id" or element.tag in NAMED)
    }
    own = " ".join([f"{above}/{element.tag}", *(f"{name}={value}" for name, value in attributes.items())])
    found = {own} if attributes or element.tag == "unknown" or element.tag.startswith("select_") else set()
    ordered = [one for one in element.children if one.tag in ("primitive", "resource_set", "resource_ref")]
    for child in element.children:
        is_ordered = element.tag != "resources" and child in ordered
        found |= paths(child, f"{own}[{ordered.index(child)}]" if is_ordered else own)
    return {one.removeprefix("/cib/configuration/") for one in found}


def remarks(text):
    """Return what a reader itself has to say about the text."""
    root = read(text, "FILE")
    return [
        element.finding(name)
        for element in root.walk()
        for name, (outcome, _) in element.outcomes.items()
        if outcome >= Outcome.DIFFERENT
    ] + [element.finding() for element in root.find("unknown") if not element.outcomes]


HIDDEN = "template|^nodes.*nvpair|/utilization|attributes score=1|op .*meta_attr|select"
NOT_PRINTED = {
    "database.crm": "password",
    "web.0.11.9.pcs": "resource_ref",
    "rare.0.11.9.pcs": "rsc_colocation.* rsc=b",
    "hidden.0.11.5.pcs": f"{HIDDEN}|node=alpha score",
    "hidden.0.11.9.pcs": f"{HIDDEN}|rsc_location(?! rsc=a)",
}
"""The parts of the tree that a tool hides or changes. The import says so: see the tests below."""


def differences(name, text):
    cib = SAMPLES[f"{name.partition('.')[0]}.xml"]
    different = paths(read(text, "FILE")) ^ paths(read(cib, "FILE"))
    return sorted(one for one in different if not re.search(NOT_PRINTED.get(name, "^$"), one))


@pytest.mark.parametrize("name", PRINTED)
def test_printed_form_gives_the_tree_of_its_cib(name):
    assert differences(name, SAMPLES[name]) == []
    assert all(one.outcomes for one in read(SAMPLES[name], "FILE").find("unknown"))


def statements(text):
    """Return what an import writes, without its comments. The forms list resources in different orders."""
    result = translate(text, "FILE")
    blocks = re.findall(r"(?ms)^\w.*?^}", re.sub(r"(?m)^ *#.*\n", "", result.amf))
    assert blocks
    return sorted(blocks), result.corosync, result.left_out, result.exit_status


@pytest.mark.parametrize("name", [one for one in PRINTED if re.match("database|web(?!.0.11.9)", one)])
def test_all_forms_import_alike(name):
    text = SAMPLES[name].replace("******", "two words", 1).replace("******", "a=b")
    assert statements(text) == statements(SAMPLES[f"{name.partition('.')[0]}.xml"])


def test_ban_of_resources_that_pcs_does_not_name_leaves_all_services_out():
    ban = (
        "Location Constraints:\n  Resource: \n    Disabled on:\n      Node: alpha (score:-INFINITY) (id:x)\n"
    )
    text = f"Pacemaker Nodes:\n alpha beta\nResources:\n Resource: db (class=systemd type=db)\n{ban}"
    assert translate(text, "FILE").left_out == ("db",)


@pytest.mark.tier("all")
@pytest.mark.parametrize("tool", ["crm", "pcs"])
@pytest.mark.parametrize("name", ["database", "web", "rare"])
def test_installed_tool_prints_the_tree_of_the_cib(tool, name, tmp_path):
    if not shutil.which(tool):
        pytest.skip(f"{tool} is not installed")
    cib = shutil.copy(FOLDER / f"{name}.xml", tmp_path)
    command = ["pcs", "-f", cib, "config"] if tool == "pcs" else ["crm", "-D", "plain", "configure", "show"]
    environment = os.environ | {"CIB_file": cib}
    text = subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout
    sorts = "Set Constraint:" in text
    assert differences(f"{name}.0.11.9.pcs" if sorts else f"{name}.{tool}", text) == []


@pytest.mark.parametrize(
    ("name", "what", "reason"),
    [
        ("database.crm", "nvpair password", "crmsh has hidden the value"),
        ("web.0.11.9.pcs", "resource_set", "print the members of a set alphabetically"),
        ("hidden.0.11.5.pcs", "Node: alpha", "does not print the resources of the set"),
        ("hidden.0.11.9.pcs", "rsc_location both", "does not print the node and the score"),
        ("hidden.0.11.9.pcs", "pcs output", "pcs leaves out nodes in standby"),
    ],
)
def test_what_a_tool_hides_is_reported_with_the_remedy(name, what, reason):
    found = [one for one in remarks(SAMPLES[name]) if one.what.startswith(what) and reason in one.reason]
    assert found
    assert all("cibadmin -Q" in one.reason for one in found)


def test_one_unsorted_set_shows_that_pcs_has_sorted_none():
    text = SAMPLES["web.0.11.9.pcs"].replace("'app', 'queue', 'storage'", "'storage', 'queue', 'app'")
    assert paths(read(text, "FILE")) == paths(read(SAMPLES["web.xml"], "FILE"))
    assert [one.what for one in remarks(text)] == ["pcs output"]


@pytest.mark.parametrize("name", SAMPLES)
def test_each_value_has_the_line_on_which_it_stands(name):
    lines = SAMPLES[name].split("\n")
    for element in read(SAMPLES[name], "FILE").walk():
        assert element.file == "FILE"
        for key in ("name", "node", "rsc", "uname", "timeout", "attribute"):
            if key in element.attributes:
                assert element.get(key) in lines[element.lines.get(key, element.line) - 1]


def test_attributes_of_a_long_start_tag_have_their_own_lines():
    root = read('\n<resources>\n<primitive id="é"\n class="a\nb" type=\n"c"\n\n x=">"/></resources>', "FILE")
    lines = {one.what.split()[0]: one.line for one in account(next(root.find("primitive")))}
    assert lines == {"primitive": 3, "id": 3, "class": 4, "type": 5, "x": 8}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("crm(live)configure# primitive a Dummy \\\n# why\n\n  x=1\ncommit",
         "primitive class=ocf id=a provider=heartbeat type=Dummy/instance_attributes/nvpair name=x value=1"),
        ("sudo crm configure primitive a pacemaker:ping",
         "primitive class=ocf id=a provider=pacemaker type=ping"),
        ("primitive a systemd:a op monitor depth=0", "op interval=0 name=monitor/instance_attributes/nvpair"),
        ("monitor a:Master 5s:20s\nprimitive a lsb:a", "op interval=5s name=monitor role=Master timeout=20s"),
        ("primitive a lsb:a params $p:x=1 @p:y", "nvpair id-ref=p name=y"),
        ('node $id="7" alpha:remote', "nodes/node type=remote uname=alpha"),
        ("node a\nnode b\nfencing_topology x,y z", "fencing-level devices=z index=2 target=b"),
        ("node a\ncolocation c inf: a b c:master", "[1]/resource_set role=Master[0]/resource_ref id=c"),
        ("node a\ncolocation c inf: (a b) c", "[0]/resource_set sequential=false[1]/resource_ref id=b"),
        ("node a\norder o 0: a:Promote b", "rsc_order first=a first-action=promote score=0 then=b"),
        ("node a\nlocation l {a b} -inf: n", "node=n score=-INFINITY[0]/resource_set[1]/resource_ref id=b"),
        ("node a\nlocation l a rule x eq param{y}", "attribute=x operation=eq value=y value-source=param"),
        ("node a\ntag t: a b", "tag id=t/obj_ref id=b"),
        (" Resource: a (class=lsb type=a)\n  Attributes: x=one two y=3", "nvpair name=x value=one two"),
        (' Resource: a (class=lsb type=a)\n  Attributes: x="a "b c"" y=3', 'nvpair name=x value=a "b c"'),
        ("Resources:\nResources Defaults:\n resource-stickiness: 5",
         "nvpair name=resource-stickiness value=5"),
        ("Pacemaker Nodes:\n a\nNode Attributes:\n a: standby=on",
         "uname=a/instance_attributes/nvpair name=standby value=on"),
        ("Resources:\nFencing Levels:\n Node: a\n  Level 1 - x,y",
         "fencing-level devices=x,y index=1 target=a"),
        ("Resources:\nFencing Levels:\n Target: a.*\n  Level 1 - x", "index=1 target-pattern=a.*"),
        ("Resources:\nLocation Constraints:\n Resource: a\n  Disabled on: n (score:-INFINITY) (role: Master)",
         "rsc_location node=n role=Master rsc=a score=-INFINITY"),
        ("Resources:\nAlerts:\n  Alert: a\n    Path: /x\n    Receives:\n      attributes: 'b', 'c'",
         "alert id=a path=/x/select/select_attributes/attribute name=c"),
        ("Resources:\n  Resource: a (class=lsb type=a)\n    Attributes: i\n      x=/srv/a-\n          name",
         "nvpair name=x value=/srv/a-name"),
    ],
)  # fmt: skip
def test_other_spellings_are_understood(text, expected):
    found = paths(read(text, "FILE"))
    assert [one for one in found if expected in one], found
    assert not [one for one in found if one.endswith("/unknown")]


def test_property_that_crmsh_sets_twice_has_the_later_value():
    root = read("property a=1 b=2\nproperty cib-bootstrap-options: a=3\n", "FILE")
    assert {one.get("name"): one.get("value") for one in root.find("nvpair")} == {"b": "2", "a": "3"}


@pytest.mark.parametrize("name", ["database.xml", "database.crm", "database.0.11.9.pcs"])
@pytest.mark.parametrize(
    "change",
    [
        lambda text: f"[root@alpha ~]# sudo cat saved\n{text}",
        lambda text: text.rstrip(),
        lambda text: text.replace("\n", "  \n\n"),
        lambda text: "".join(f"    {line}\n" for line in text.splitlines()),
        lambda text: text + "\x1a",
    ],
    ids=["prompt", "no final newline", "blank lines", "indented", "end-of-file mark"],
)
def test_pasted_text_gives_the_same_tree(name, change):
    assert paths(read(change(SAMPLES[name]), "FILE")) == paths(read(SAMPLES[name], "FILE"))


@pytest.mark.parametrize(
    "text",
    [
        "node a\nprimitiv f stonith:x params password=s3cret",
        "primitive f stonith:x params stray passwd=s3cret",
        "Resources:\n Other: ip=1 password=s3cret",
        "Resources:\n Resource: f (class=stonith type=x)\n  Attributes: password=very s3cret",
    ],
)
def test_report_of_unknown_input_quotes_no_secret(text):
    found = [str(one) for one in remarks(text) if one.what != "pcs output"]
    assert found
    assert "s3cret" not in "".join(found)


UNKNOWN = "frobnicate"


def insertions(name):
    """Yield the sample with an unknown keyword or attribute, for every place where one can stand."""
    text = SAMPLES[name]
    if name.endswith(".xml"):
        places = [(found.end(), f' {UNKNOWN}="1"') for found in re.finditer(r"<\w[\w-]*", text)]
        for found in list(re.finditer(">\n", text))[:-1]:
            places += [(found.end(), f"<{UNKNOWN}/>"), (found.end(), UNKNOWN)]
    else:
        gaps = [found.end() for found in re.finditer(r"""(?:"(?:[^"\\]|\\.)*"|[^\s\\])+""", text)]
        if embedded := re.search(r"(?s)xml <.*?[^\\]\n", text):
            gaps = [gap for gap in gaps if not embedded.start() < gap < embedded.end()]
        places = [(gap, f" {word}") for gap in gaps for word in (UNKNOWN, f"{UNKNOWN}=1")]
        for found in re.finditer(r"^([ \t]*)\S", text, re.M):
            if not text.endswith("\\\n", 0, found.start()):
                places += [(found.start(), f"{found[1]}{word}\n") for word in (UNKNOWN, f"{UNKNOWN}: 1")]
    for offset, inserted in places:
        yield text[:offset] + inserted + text[offset:], text.count("\n", 0, offset) + 1


def is_users_own_word(text):
    """Return True if the word stands where users choose the words, so that it is not unknown."""
    root = read(text, "FILE")
    words = [one.get("description") for one in root.walk()]
    words += [one.get("uname") for one in root.find("node")]
    words += [one.get("id") for one in root.find("primitive", "tag", "obj_ref", "cluster_property_set")]
    words += [one.get("type") for one in root.find("primitive")]
    words += [pair.get("name") for one in root.find("utilization") for pair in one.children]
    return any(UNKNOWN in word for word in words)


def check_report(text, line):
    """The word must be in a remark, or in the output as a parameter of an agent, or cause an error."""
    changed = text.split("\n")[line - 1]
    try:
        result = translate(text, "FILE")
    except UnreadableError as error:
        if UNKNOWN in error.what or error.line in (line - 1, line):
            return
        raise
    named = [one for one in result.findings if UNKNOWN in str(one)]
    if re.search(f"password=.*{UNKNOWN}", changed):  # The word may be part of the password.
        named += [one for one in result.remarks if one.line == line and "password" in one.what]
    is_remarked = any(
        one.outcome >= Outcome.DIFFERENT or re.search("corosync.conf|is state", one.reason) for one in named
    )
    is_passed_on = named and f"{UNKNOWN}=1" in result.amf + result.corosync
    assert is_remarked or is_passed_on or is_users_own_word(text), changed


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("name", SAMPLES)
def test_report_names_an_unknown_word_in_random_places(name):
    for text, line in random.Random(name).sample(list(insertions(name)), 15):
        check_report(text, line)


@pytest.mark.tier("all")
@pytest.mark.parametrize("name", SAMPLES)
def test_report_names_an_unknown_word_in_every_place(name):
    for text, line in insertions(name):
        check_report(text, line)


def refusal(text):
    with pytest.raises(UnreadableError) as caught:
        read(text, "FILE")
    return f"{caught.value.line}: {caught.value.what}"


def test_xml_that_is_cut_anywhere_is_called_truncated():
    text = SAMPLES["database.xml"].rstrip()
    for end in range(2, len(text), 29):
        assert "truncated" in refusal(text[:end])


@pytest.mark.parametrize("name", ["database.0.10.8.pcs", "database.0.11.9.pcs"])
def test_pcs_output_that_is_cut_before_its_properties_is_refused(name):
    text = SAMPLES[name]
    for end in range(len("Cluster Name:"), text.index("Cluster Properties:"), 23):
        assert re.search("truncated|does not name its", refusal(text[:end]))


@pytest.mark.parametrize("name", ["rare.crm", "hidden.crm"])
def test_crmsh_output_that_is_cut_anywhere_is_read_or_refused(name):
    text, refused = SAMPLES[name], set()
    for end in range(len("node 1: a"), len(text), 3):
        try:
            read(text[:end], "FILE")
        except UnreadableError as error:
            refused.add(error.what)
        else:
            assert not text[:end].rstrip().endswith("\\")
    assert any("truncated" in what for what in refused)
    assert any("is not complete" in what for what in refused)


LAUGHS = "".join(f'<!ENTITY e{n + 1} "{f"&e{n};" * 10}">' for n in range(12))
TOO_LONG = f"the line has more than {STATEMENT_MAX} characters"
TOO_MANY = f"the configuration has more than {ITEMS_MAX} elements and attributes"
BAD = {
    "entities": (lambda: f'<!DOCTYPE cib [<!ENTITY e0 "a">{LAUGHS}]><cib a="&e12;"/>',
                 "1: unexpected document"),
    "deep XML": (lambda: "<cib>" + "<a>" * 10**6, f"1: elements are nested deeper than {DEPTH_MAX}"),
    "deep status": (lambda: "<cib><status>" + "<a>" * 10**6, "1: elements are nested deeper"),
    "deep XML in crmsh": (lambda: "node a\nxml " + "<a>" * 1000, "2: elements are nested deeper"),
    "deep pcs": (lambda: "Resources:\n" + "".join(f"{' ' * n}Group: g\n" for n in range(1, 999)),
                 f"65: lines are indented more than {DEPTH_MAX} times"),
    "wide XML": (lambda: "<cib>" + '<a b="" c="" d="" e=""/>' * ITEMS_MAX, f"1: {TOO_MANY}"),
    "many lines": (lambda: "node a\n" * (LINES_MAX + 1), f"0: the file has more than {LINES_MAX} lines"),
    "many words": (lambda: "node a\n" + ("x " * 100 + "\n") * 5000, f"0: the file has more than {WORDS_MAX}"),
    "many unknown words": (lambda: "primitive a b" + " x" * 20_000, f"1: more than {UNKNOWN_MAX} words"),
    "long line": (lambda: "Resources:\n " + "x " * STATEMENT_MAX, f"2: {TOO_LONG}"),
    "long statement": (lambda: "node a \\\n" + "x=1 \\\n" * STATEMENT_MAX, f"1: {TOO_LONG}"),
    "many levels": (lambda: "node n\n" * 1000 + "fencing_topology" + " d" * 1000, f"1001: {TOO_MANY}"),
    "blank": (lambda: " \n" * 10**6 + "x", "0: this is not a Pacemaker"),
    "group in itself": (lambda: "group g g", "1: there is no primitive 'g'"),
    "member twice": (lambda: "primitive a b\ngroup g a\nclone c a", "3: 'a' is a member of more than one"),
    "defined twice": (lambda: "primitive a b\nprimitive a c", "2: 'a' is already defined in line 1"),
    "open set": (lambda: "node a\norder o ( a b", "2: a resource set lacks its closing ')'"),
}  # fmt: skip


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("name", BAD)
def test_huge_deep_or_inconsistent_input_is_refused(name):
    make, message = BAD[name]
    assert refusal(make()).startswith(message)
