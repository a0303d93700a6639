// Fails if the console reads a property that is named like a field of the API from a value without a type. tsc accepts
// every such read, and so would not notice that the field is renamed. scripts/lint-console runs this.

const ts = require("typescript");

const { config } = ts.readConfigFile(`${__dirname}/tsconfig.json`, ts.sys.readFile);
const { fileNames, options } = ts.parseJsonConfigFileContent(config, ts.sys, __dirname);
const program = ts.createProgram(fileNames, options);
const checker = program.getTypeChecker();

function walk(node, visit) {
  visit(node);
  ts.forEachChild(node, (child) => walk(child, visit));
}

/** Returns the names of the fields in all schemas. */
function apiFields() {
  const { statements } = program.getSourceFile(`${__dirname}/openapi.d.ts`);
  const components = statements.find((statement) => statement.name?.text === "components");
  const schemas = components.members.find((member) => member.name.text === "schemas");
  const names = new Set();
  walk(schemas.type, (node) => ts.isPropertySignature(node) && names.add(node.name.text));
  return names;
}

/** Returns {owner, name} if node is `owner.name`, or takes name in the destructuring pattern owner. */
function propertyRead(node) {
  if (ts.isPropertyAccessExpression(node)) return { owner: node.expression, name: node.name.text };
  if (ts.isBindingElement(node) && ts.isObjectBindingPattern(node.parent) && !node.dotDotDotToken) {
    return { owner: node.parent, name: (node.propertyName ?? node.name).text };
  }
  return undefined;
}

// tsc invents the properties of a destructured parameter without a type. Those have no declaration.
function isDeclared({ owner, name }) {
  const type = checker.getApparentType(checker.getTypeAtLocation(owner));
  const property = type.getProperty(name);
  return Boolean(property ? property.declarations?.length : type.getStringIndexType());
}

const fields = apiFields();
for (const path of fileNames) {
  const file = program.getSourceFile(path);
  walk(file, (node) => {
    const read = propertyRead(node);
    if (!read || !fields.has(read.name) || isDeclared(read)) return;

    const { line } = file.getLineAndCharacterOfPosition(node.getStart());
    console.error(`${path}:${line + 1}: ${read.name} is read from a value without a type; declare one with JSDoc`);
    process.exitCode = 1;
  });
}
