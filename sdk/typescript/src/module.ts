// The entry of the ESM build, which bundlers take. Node.js takes the CommonJS build for both `import` and `require`,
// so that a process has each class once.
export * from "./index.js";
export * as default from "./index.js";
